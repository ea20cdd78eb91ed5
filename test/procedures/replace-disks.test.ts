// @tier night
import { afterAll, it } from 'vitest';
import { Programs } from '../chaos/bundle.js';
import { untilHealthy } from '../chaos/replicas/audit.js';
import { procedure } from './harness/page.js';
import { drillGroup } from './harness/replica-group.js';

procedure('docs/guides/cluster-operations.md#replace-disks-in-turn');
const programs = new Programs();
afterAll(() => programs[Symbol.dispose]());

it.each(['primary', 'quorum', 'consensus'] as const)(
  'in the mode %s, all disks are replaced',
  async (mode) => {
    const program = await programs.storeNode();
    await drillGroup(
      mode,
      () => program,
      async (world) => {
        const { group, clients, report } = world;
        for (const node of group.members) {
          await clients.burst(200);
          await group.close(node);
          group.replaceDisk(node);
          await group.start(node);
          if (node === group.members[1]) {
            // Mishap: the new disk is faulty, and the step is repeated with another one.
            await group.kill(node);
            group.replaceDisk(node);
            await group.start(node);
          }
          if (mode === 'consensus')
            await report.until(
              'a linearizable read',
              async () => (await clients.scan(node, 'mark/', 'newest')) !== undefined,
            );
          await untilHealthy(world);
        }
        await clients.burst(200);
      },
    );
  },
);
