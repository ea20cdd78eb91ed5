// Function sagas with concurrent branches, each of which is half done: it has booked a room, and waits for the payment.
import assert from 'node:assert/strict';
import type { Coordinator, SagaContext } from '@quorate/tcc-saga';
import type { Site } from '../site.js';
import { type Database, DATABASES, type Store, until } from '../store.js';

const ROOMS = ['a', 'b', 'c'];
/** By saga, its definition and the rooms that are booked and unpaid when it is saved. */
const SAGAS = {
  map: ['map', ['b', 'c']],
  cancelled: ['map', ['b', 'c']],
  all: ['all', ['b', 'c']],
  race: ['race', ['b']],
} as const;

async function open(site: Site, kind: Database, release: string) {
  const { createCoordinator, defineSaga, tccSagaSchema } = await import('@quorate/tcc-saga');
  const calls: string[] = [];
  async function rent(s: SagaContext, room: string): Promise<string> {
    const key = s.uuid();
    const booking = await s.step(`book ${room}`, {
      run: ({ gid }) => (calls.push(`${gid}: book ${room}`), { key, release }),
      compensate: ({ gid }) => void calls.push(`${gid}: free ${room}`),
    });
    const paid = await s.waitFor(`paid ${room}`);
    return `${booking.release} ${String(paid)}${booking.key === key ? '' : ' under another key'}`;
  }
  const sagas = {
    map: defineSaga('map', (s) => s.map(ROOMS, (room) => rent(s, room), { limit: 2 })),
    all: defineSaga('all', (s) => Promise.all(ROOMS.map((room) => rent(s, room)))),
    race: defineSaga('race', async (s) => [
      await rent(s, 'a'),
      (await s.race({ rented: rent(s, 'b'), gaveUp: s.waitFor('give up') })).value,
      await rent(s, 'c'),
    ]),
  };
  const definitions = Object.values(sagas);
  const coordinator: Omit<Coordinator<never>, 'handle'> = kind === 'mongodb'
    ? createCoordinator({ db: await site.mongoDatabase(), definitions })
    : createCoordinator({ db: await site.database(kind, tccSagaSchema), definitions });
  site.atEnd(() => coordinator.close());
  return { coordinator, sagas, calls };
}

const branches = (kind: Database): Store => ({
  name: `saga-branches-${kind}`,
  since: 4,
  serverTimes: true,
  goldenOnly: true,
  async write(site) {
    const { coordinator, sagas, calls } = await open(site, kind, 'earlier');
    for (const [id, [definition, unpaid]] of Object.entries(SAGAS)) {
      await coordinator.begin(sagas[definition], { id, input: null });
      await coordinator.signal(id, 'paid a', 1);
      await coordinator.drain();
      assert.deepEqual(
        calls.splice(0).sort(),
        ['a', ...unpaid].map((room) => `${id}: book ${room}`),
      );
    }
    await coordinator.close();
  },
  async read(site) {
    const { coordinator, calls } = await open(site, kind, 'later');
    await coordinator.start();
    const resultOf = async (id: string, end: string): Promise<unknown> => {
      await until(`the end of ${id}`, async () => {
        const { status, error } = (await coordinator.status(id)) ?? {};
        assert.notEqual(status, 'stuck', error);
        return status === 'completed' || status === 'compensated';
      });
      const outcome = await coordinator.wait(id);
      assert.equal(outcome.status, end);
      return (outcome as { result?: unknown }).result;
    };
    for (const [id, last] of Object.entries({ map: 'earlier 3', all: 'earlier 3', race: 'later 3' })) {
      await coordinator.signal(id, 'paid c', 3);
      await coordinator.signal(id, 'paid b', 2);
      assert.deepEqual(await resultOf(id, 'completed'), ['earlier 1', 'earlier 2', last]);
    }
    await coordinator.cancel('cancelled');
    await resultOf('cancelled', 'compensated');
    assert.deepEqual(calls.sort(), [...ROOMS.map((room) => `cancelled: free ${room}`), 'race: book c']);
  },
});

export const sagaBranchStores: Store[] = DATABASES.map(branches);
