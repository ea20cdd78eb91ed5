import { type Config, type Naming, openConfig, openNaming } from '@quorate/config-and-naming';
import { sleep } from '@quorate/runtime';
import { type Scenario, silentStore, twoPhases } from '@quorate/simulator';
import { z } from 'zod';
import { restorableStore } from '../restorable-store.js';

/*
 * Two services publish and register while their connections to the store fall silent: calls never settle, and some of them take
 * effect all the same. Later calls work.
 *
 *   hanging    a publish neither succeeds nor fails
 *   split      at the end the services differ, or one is not registered
 *   unhealthy  a part does not return to `working`
 */

const NODES = ['a', 'b'];
const FAULTS_MS = 12_000;
const schemas = { limit: z.number().default(0) };

export const scenarios: readonly Scenario[] = [
  {
    name: 'config-silence',
    async run(simulation) {
      const store = restorableStore(() => simulation.nowMs);
      const services: { config: Config<typeof schemas>; naming: Naming }[] = [];
      let publishing = 0;
      for (const id of NODES)
        simulation.node(id, async ({ runtime }) => {
          const backend = silentStore(simulation, store.connect(runtime), {
            name: `the store of ${id}`,
            durationMs: FAULTS_MS,
          });
          const common = { backend, runtime, timeoutMs: 1_000, onError: () => undefined };
          const config = await openConfig({ ...common, namespace: 'shop', schemas });
          const naming = await openNaming(common);
          await naming.register('stock', { id, address: id, ttlMs: 3_000 });
          services.push({ config, naming });
          for (let limit = 1; simulation.nowMs < FAULTS_MS; limit++) {
            publishing++;
            await config.publish({ limit }).catch(() => undefined);
            publishing--;
            await sleep(runtime, runtime.random() * 1_000);
          }
        });

      await twoPhases(simulation, {
        faultsMs: FAULTS_MS + 100,
        withinMs: 60_000,
        async progress() {
          await simulation.sleep(20_000);
          if (publishing > 0) simulation.fail('hanging', 'a publish is still under way');
          const limits = new Set(services.map(({ config }) => config.get('limit')));
          if (limits.size !== 1) simulation.fail('split', `the limits are ${[...limits].join()}`);
          for (const { config, naming } of services) {
            const found = naming.lookup('stock').filter(({ confirmed }) => confirmed);
            if (found.length !== NODES.length)
              simulation.fail('split', `${found.length} instances are registered`);
            for (const { status } of [config.health(), naming.health()])
              if (status !== 'working') simulation.fail('unhealthy', `a part stays ${status}`);
          }
        },
      });
    },
  },
];
