import { createInbox, inboxSchema } from '@quorate/outbox-and-event-sync';
import { redisInbox } from '@quorate/outbox-and-event-sync/redis';
import { retry, sleep, systemRuntime } from '@quorate/runtime';
import { HealthTracker } from '@quorate/runtime/internal';
import { migrate } from '@quorate/sql';
import {
  barrierSchema,
  choreography,
  createCoordinator,
  participant,
  saga,
  tccSagaSchema,
  twoPhaseMessage,
} from '@quorate/tcc-saga';
import { redisBarrier } from '@quorate/tcc-saga/redis';
import { Redis } from 'ioredis';
import type { Row, Running, Site } from '../../silence/row.js';

const AT_WORK = "select 'at work'";
const takeover = { after: new RegExp(AT_WORK) };
const withoutRefusals = 'it has no health of its own, and its calls reject';

const onSql = (row: Omit<Row, 'backend' | 'server'>): Row[] =>
  (['postgres', 'mysql'] as const).map((server) => ({ ...row, backend: server, server }));

/** A part without background work. Its caller repeats each call until it succeeds, as a coordinator or a broker does. */
export function called({ tell, copy }: Site, call: (id: string) => Promise<unknown>): Running {
  const health = new HealthTracker(systemRuntime);
  // The first copy vanishes in its second call, and the next one repeats that call.
  let count = copy;
  let isClosed = false;
  async function repeat(id: string): Promise<boolean> {
    while (!isClosed) {
      try {
        await call(id);
        health.succeeded();
        return true;
      } catch (error) {
        health.failed(error);
        tell(error);
        await sleep(systemRuntime, 100);
      }
    }
    return false;
  }
  return {
    health: () => health.health(),
    close: () => Promise.resolve((isClosed = true)),
    work() {
      let isDone = false;
      void repeat(`call-${++count}`).then((done) => (isDone = done));
      return Promise.resolve(() => isDone);
    },
  };
}

function redisOf({ url, timeoutMs, defer }: Site): Redis {
  const redis = new Redis(url, { socketTimeout: 2 * timeoutMs }).on('error', () => undefined);
  defer(() => {
    redis.disconnect();
  });
  return redis;
}

export const rows: Row[] = [
  ...onSql({
    parts: ['Coordinator'],
    takeover,
    async start({ db, directDb, leaseMs, timeoutMs, tell }) {
      const direct = directDb();
      await migrate(direct, tccSagaSchema);
      const step = { run: () => 1, compensate: 'none' } as const;
      const order = saga('order')
        .step('a', step)
        .step('b', step)
        .onCompleted((tx) => tx.query(AT_WORK));
      const definitions = [order];
      const coordinator = createCoordinator({
        db: db(),
        definitions,
        leaseMs,
        timeoutMs,
        pollMs: 200,
        onError: tell,
      });
      await coordinator.start();
      const closed = new AbortController();
      const outside = createCoordinator({ db: direct, definitions });
      return {
        health: () => coordinator.health(),
        close: (options) => (closed.abort(), coordinator.close(options)),
        async work() {
          const { id } = await outside.begin(order, { input: null });
          let hasEnded = false;
          // A wait rejects when the server refuses it.
          const again = { attempts: 200, minMs: 200, maxMs: 200, onRetry: tell, signal: closed.signal };
          retry(systemRuntime, () => coordinator.wait(id), again).then(() => (hasEnded = true), tell);
          // That includes the saga in whose hook the first copy vanished.
          return async () => hasEnded && (await outside.list({ unfinished: true })).length === 0;
        },
      };
    },
  }),
  ...onSql({
    parts: ['Participant'],
    withoutRefusals,
    takeover,
    async start(site) {
      await migrate(site.directDb(), barrierSchema);
      const perform = participant(site.db(), { timeoutMs: site.timeoutMs, run: (tx) => tx.query(AT_WORK) });
      return called(site, (gid) => perform({ gid, branch: 'b', op: 'run', input: null, outputs: {} }));
    },
  }),
  ...onSql({
    parts: ['ChoreographyMember'],
    withoutRefusals,
    takeover,
    async start(site) {
      await migrate(site.directDb(), barrierSchema);
      const member = choreography('order', ['a', 'b']).join('a', {
        db: site.db(),
        timeoutMs: site.timeoutMs,
        publisher: { publish: (tx) => tx.query(AT_WORK) },
        run: () => undefined,
        compensate: () => undefined,
      });
      return called(site, (id) => member.begin(id, null));
    },
  }),
  ...onSql({
    parts: ['TwoPhaseMessage'],
    withoutRefusals,
    async start(site) {
      const { timeoutMs, leaseMs, tell } = site;
      for (const schema of [tccSagaSchema, barrierSchema]) await migrate(site.directDb(), schema);
      const db = site.db();
      const joined = twoPhaseMessage('joined', {
        db,
        timeoutMs,
        checkAfterMs: leaseMs,
        deliver: { bonus: () => undefined },
      });
      const definitions = [joined.definition];
      const coordinator = createCoordinator({
        db,
        definitions,
        leaseMs,
        timeoutMs,
        pollMs: 200,
        onError: tell,
      });
      await coordinator.start();
      const sender = called(site, async () => {
        const { id } = await joined.send(coordinator, { input: null }, (tx) => tx.query(AT_WORK));
        await coordinator.wait(id);
      });
      return {
        ...sender,
        health: () => coordinator.health(),
        close: (options) => Promise.all([sender.close(options), coordinator.close(options)]),
      };
    },
  }),
  ...onSql({
    parts: ['Inbox'],
    withoutRefusals,
    takeover,
    async start(site) {
      await migrate(site.directDb(), inboxSchema);
      const [db, inbox] = [site.db(), createInbox({ consumer: site.name })];
      const limits = { statementTimeoutMs: site.timeoutMs, idleTimeoutMs: site.leaseMs };
      return called(site, (id) => inbox.transaction(db, id, (tx) => tx.query(AT_WORK), limits));
    },
  }),
  {
    parts: ['redisBarrier'],
    withoutRefusals,
    backend: 'redis',
    server: 'redis',
    start(site) {
      const redis = redisOf(site);
      const work = { script: 'return 1', prefix: site.name, timeoutMs: site.timeoutMs };
      return Promise.resolve(
        called(site, (gid) => redisBarrier(redis, { gid, branch: 'b', op: 'try' }, work)),
      );
    },
  },
  {
    parts: ['RedisInbox'],
    withoutRefusals,
    backend: 'redis',
    server: 'redis',
    start(site) {
      const inbox = redisInbox(redisOf(site), { consumer: site.name, timeoutMs: site.timeoutMs });
      return Promise.resolve(called(site, (id) => inbox.once(id, () => 1)));
    },
  },
];
