import { type Backend, type Config, type Naming, openConfig, openNaming } from '@quorate/config-and-naming';
import { errorCode, type Runtime, sleep } from '@quorate/runtime';
import {
  historyFaults,
  type Scenario,
  type SimProcess,
  type Simulation,
  twoPhases,
} from '@quorate/simulator';
import { z } from 'zod';
import { restorableStore } from '../restorable-store.js';

/*
 * Three services with saved copies follow a store that is emptied, set back or swapped for a stranger's, while they run and
 * while they are down. One of them publishes. Every release of theirs has `payments: false`, and a rising `limit`; `coupon` is
 * in the first releases only.
 *
 *   lost       no service ever falls back to a default
 *   foreign    none serves a stranger's value, and none publishes into a stranger's store
 *   silent     a service that goes back, or gets a deleted value again, has reported it
 *   split      at the end, each has what the store has, or says that it has not; after `reconcile` all agree
 */

const NODES = ['a', 'b', 'c'];
const FAULTS_MS = 600;
const schemas = {
  payments: z.boolean().default(true),
  limit: z.number().default(0),
  coupon: z.string().optional(),
};

/** The values of a service at one moment. */
interface Seen {
  readonly limit: number;
  readonly coupon: string | undefined;
}

interface Service {
  readonly config: Config<typeof schemas>;
  readonly naming: Naming;
  /** Reports of a changed history that no step back has used yet. */
  readonly told: { count: number };
}

class World {
  readonly services = new Map<string, Service>();
  readonly copies = new Map<string, string>();
  readonly store;
  isCalm = true;
  #limit = 1;

  constructor(readonly simulation: Simulation) {
    this.store = restorableStore(() => simulation.nowMs);
  }

  /** The newest release of the store. */
  get stored(): { readonly version: number; readonly values: Partial<Seen> } | undefined {
    const [entry] = this.store.machine.query({ prefix: 'config/shop/release' }).entries;
    return entry && (JSON.parse(entry.value) as never);
  }

  async serve({ id, runtime }: SimProcess): Promise<void> {
    const { simulation } = this;
    this.services.delete(id);
    const told = { count: 0 };
    const backend = this.#connect(runtime);
    const saved = this.copies.get(id);
    const copy = {
      load: () => Promise.resolve(saved),
      save: (text: string) => sleep(runtime, 2).then(() => void this.copies.set(id, text)),
    };
    const onError = ({ cause }: Error): void => {
      if (errorCode(cause) === 'CONFIG_HISTORY_CHANGED') told.count++;
    };
    const [config, naming] = await Promise.all([
      openConfig({ backend, runtime, namespace: 'shop', schemas, copy, onError }),
      openNaming({ backend, runtime, onError: () => undefined }),
    ]);
    void naming
      .register('stock', { id, address: id, ttlMs: 1_500 })
      .then(() => this.services.set(id, { config, naming, told }));
    if (id === 'a') void this.#publish(config, runtime);

    let last = saved === undefined ? undefined : valuesIn(saved);
    let toldBefore = 0;
    const check = (): void => {
      const now = { limit: config.get('limit'), coupon: config.get('coupon') };
      if (now.limit < 0) simulation.fail('foreign', `${id} serves a stranger's value`);
      if (config.get('payments')) simulation.fail('lost', `${id} fell back to a default`);
      const isBack =
        last !== undefined &&
        (now.limit < last.limit || (now.coupon !== undefined && last.coupon === undefined));
      if (isBack && told.count === toldBefore)
        simulation.fail(
          'silent',
          `${id} went from ${JSON.stringify(last)} to ${JSON.stringify(now)} without an error`,
        );
      [last, toldBefore] = [now, told.count];
    };
    check();
    for await (const { changed } of config.watch()) if (changed.length > 0) check();
  }

  /** Whether each service has what the store has, or else says so. */
  agree(mayRefuse: boolean): boolean {
    const { stored } = this;
    return NODES.every((id) => {
      const { config, naming, told } = this.services.get(id) ?? {};
      if (config === undefined || naming === undefined || told === undefined) return false;
      const confirmed = naming.lookup('stock').filter((one) => one.confirmed);
      if (
        confirmed
          .map((one) => one.id)
          .sort()
          .join() !== NODES.join()
      )
        return false;
      if (config.status.source === 'copy')
        return mayRefuse && told.count > 0 && config.health().status === 'degraded';
      return config.get('limit') === stored?.values.limit && config.get('coupon') === stored.values.coupon;
    });
  }

  async #publish(config: Config<typeof schemas>, runtime: Runtime): Promise<void> {
    for (;;) {
      await sleep(runtime, runtime.random() * 150);
      if (this.isCalm) continue;
      const limit = ++this.#limit;
      await config.publish(limit === 4 ? { limit, coupon: undefined } : { limit }).catch(() => undefined);
    }
  }

  /** A connection with delays, whose watches break now and then. */
  #connect(runtime: Runtime): Backend {
    const backend = this.store.connect(runtime);
    const delay = () => sleep(runtime, runtime.random() * 6);
    const breaks = () => !this.isCalm && runtime.random() < 0.05;
    return {
      ...backend,
      get: (...call) => delay().then(() => backend.get(...call)),
      renew: (...call) => delay().then(() => backend.renew(...call)),
      publish: async (writes) => {
        await delay();
        const isStrangers = (this.stored?.values.limit ?? 0) < 0;
        const result = await backend.publish(writes);
        if (
          !this.isCalm &&
          isStrangers &&
          result.state === 'published' &&
          writes.some(({ key }) => key.startsWith('config/'))
        )
          this.simulation.fail('foreign', "a publish went into a stranger's store");
        return result;
      },
      async *watch(...call) {
        for await (const event of backend.watch(...call)) {
          await delay();
          if (breaks()) throw new Error('the connection broke');
          yield event;
        }
      },
    };
  }
}

function valuesIn(copy: string): Seen | undefined {
  const [entry] = (JSON.parse(copy) as { entries: { value: string }[] }).entries;
  return entry && (JSON.parse(entry.value) as { values: Seen }).values;
}

/** Publishes values into a store, as a service that then stops. */
async function fill(backend: Backend, runtime: Runtime, releases: readonly object[]): Promise<void> {
  await using config = await openConfig({ backend, runtime, namespace: 'shop', schemas });
  for (const values of releases) await config.publish(values);
}

export const scenarios: readonly Scenario[] = [
  {
    name: 'config-history',
    async run(simulation) {
      const world = new World(simulation);
      const { store } = world;
      const random = simulation.stream('stores');
      const theirs = restorableStore(() => simulation.nowMs);
      const empty = await store.backUp();
      let neighbour: Backend | undefined;
      simulation.node('operator', async ({ runtime }) => {
        const limits = Array.from({ length: 1 + Math.floor(random() * 8) }, (_, index) => ({
          limit: -1 - index,
        }));
        await fill(theirs.connect(runtime), runtime, limits);
        await fill(store.connect(runtime), runtime, [{ payments: false, limit: 1, coupon: 'WELCOME' }]);
        neighbour = store.connect(runtime);
      });
      await simulation.runUntil(() => neighbour !== undefined, 1_000);
      const stranger = await theirs.backUp();
      for (const id of NODES) simulation.node(id, (process) => world.serve(process));
      await simulation.runUntil(() => world.agree(false) && world.copies.size === NODES.length, 5_000);

      /** Others write at once, so that the revision can pass that of a watcher before it reads again. */
      const restore = async (backup: Uint8Array[] | Promise<Uint8Array[]>): Promise<void> => {
        await store.restore(await backup);
        for (let count = Math.floor(random() * 12); count > 0; count--)
          void neighbour?.publish([{ key: 'other', value: '' }]);
      };
      world.isCalm = false;
      historyFaults(simulation, {
        durationMs: FAULTS_MS,
        count: 1 + Math.floor(random() * 3),
        stores: [
          {
            name: 'store',
            users: NODES,
            empty: () => void restore(empty),
            swap: () => void restore(stranger),
            snapshot() {
              const backup = store.backUp();
              return () => void restore(backup);
            },
          },
        ],
      });
      await twoPhases(simulation, {
        faultsMs: FAULTS_MS + 100,
        withinMs: 20_000,
        async progress() {
          const settle = async (mayRefuse: boolean): Promise<void> => {
            for (let leftMs = 8_000; !world.agree(mayRefuse); leftMs -= 50) {
              if (leftMs <= 0)
                simulation.fail('split', 'a service differs from the store, and does not say so');
              await simulation.sleep(50);
            }
          };
          world.isCalm = true;
          await simulation.sleep(200);
          await settle(true);
          await world.services.get('a')?.config.reconcile('service');
          await settle(false);
        },
      });
    },
  },
];
