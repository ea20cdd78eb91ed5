// @tier night
import { afterAll, it } from 'vitest';
import { Programs } from '../chaos/bundle.js';
import { untilHealthy } from '../chaos/replicas/audit.js';
import { acknowledgesAlone } from '../chaos/replicas/clients.js';
import { pause } from '../chaos/waiting.js';
import { procedure } from './harness/page.js';
import { drillGroup } from './harness/replica-group.js';

procedure('docs/guides/cluster-operations.md#replace-disks-in-turn');
const programs = new Programs();
afterAll(() => programs[Symbol.dispose]());

/** The minute of step 2, in which a member passes on the writes that only it has. */
const HANDOVER_MS = 60_000;

it.each(['primary', 'quorum', 'consensus', 'causal', 'multi-primary'] as const)(
  'in the mode %s, all disks are replaced',
  { timeout: 600_000 },
  async (mode) => {
    const program = await programs.storeNode();
    await drillGroup(
      mode,
      () => program,
      async (world) => {
        const { group, clients, report } = world;
        for (const node of group.members) {
          await clients.burst(200);
          // The other modes must lose nothing even if the member stays in the load balancer.
          if (acknowledgesAlone(mode)) {
            clients.withdrawn.add(node);
            await pause(HANDOVER_MS);
            await untilHealthy(world);
          }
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
          clients.withdrawn.delete(node);
        }
        await clients.burst(200);
      },
    );
  },
);
