import {
  createTransactionManager,
  type DecisionLog,
  decisionSchema,
  type Participant,
  sqlDecisions,
  sqlParticipant,
} from '@quorate/atomic-commit';
import { logDecisions } from '@quorate/atomic-commit/durable-log';
import { createLogTransactions, followerSchema, followLog } from '@quorate/atomic-commit/ordered-log';
import { threePhaseDecisions } from '@quorate/atomic-commit/three-phase';
import {
  remoteParticipant,
  type RemoteTransaction,
  serveParticipant,
} from '@quorate/atomic-commit/transport';
import { createMemoryLog } from '@quorate/durable-log';
import { sleep, systemRuntime } from '@quorate/runtime';
import { migrate, type SqlTransaction } from '@quorate/sql';
import { createMemoryNetwork, createTransport } from '@quorate/transport';
import { type LogMember, logOfOne } from '../../../packages/atomic-commit/test/log-cluster.js';
import type { Row, Running, Site } from '../../silence/row.js';

type Server = 'postgres' | 'mysql';

const withoutRefusals = "the user's own statement is the first to be refused, and the caller gets that error";

async function createAccounts({ directDb, copy }: Site): Promise<void> {
  if (copy > 0) return;
  await migrate(directDb(), decisionSchema);
  await directDb().query('create table account (id int primary key, cents int not null)');
  await directDb().query('insert into account values (1, 0), (2, 0)');
}

const add = async (tx: SqlTransaction, id: number) => {
  await tx.query(`update account set cents = cents + 1 where id = ${id}`);
};

/** A manager whose work changes the same two rows each time, so that a branch which stays behind blocks it. */
function managing(site: Site, participants: readonly Participant[], decisions: DecisionLog): Running {
  const { name, timeoutMs, tell, directDb, defer } = site;
  const manager = createTransactionManager({
    name,
    participants,
    decisions,
    recoverEveryMs: 500,
    abandonedAfterMs: timeoutMs,
    storeTimeoutMs: timeoutMs,
    onError: tell,
  });
  let isClosed = false;
  defer(() => (isClosed = true));
  const transfer = async (transactions: readonly unknown[]) => {
    for (const [index, tx] of (
      transactions as (SqlTransaction | RemoteTransaction<{ add: typeof add }>)[]
    ).entries())
      await ('call' in tx ? tx.call('add', index + 1) : add(tx, index + 1));
  };
  return {
    health: () => manager.health(),
    close: (options) => ((isClosed = true), manager.close(options)),
    work() {
      const state = { isDone: false };
      void (async () => {
        while (!state.isDone && !isClosed) {
          await manager
            .atomic(participants, transfer, { timeoutMs: 2 * timeoutMs })
            .then(() => (state.isDone = true), tell);
          await sleep(systemRuntime, 100);
        }
      })();
      const isBalanced = async () =>
        (await directDb().query('select distinct cents from account')).rows.length === 1;
      return Promise.resolve(async () => state.isDone && isBalanced());
    },
  };
}

async function transports({ defer }: Site) {
  const network = createMemoryNetwork();
  const both = [createTransport(network.link('here')), createTransport(network.link('there'))] as const;
  await Promise.all(both.map((transport) => transport.start()));
  defer(() => Promise.all(both.map((transport) => transport.close())));
  return both;
}

const databases = ({ db }: Site) => [sqlParticipant('left', db()), sqlParticipant('right', db())] as const;

const rowsOn = (server: Server): Row[] => [
  {
    parts: ['TransactionManager'],
    withoutRefusals,
    backend: server,
    server,
    twoPhase: true,
    // Both branches have voted, and on MariaDB belong to connections that stay open.
    takeover: { after: /commit prepared|xa commit/ },
    async start(site) {
      await createAccounts(site);
      return managing(site, databases(site), sqlDecisions(site.db()));
    },
  },
  {
    parts: ['TransactionManager'],
    withoutRefusals,
    backend: `${server} as last resource`,
    server,
    twoPhase: true,
    // The last resource has not committed, and holds its row.
    takeover: { after: /prepare transaction|xa prepare/ },
    async start(site) {
      await createAccounts(site);
      const both = databases(site);
      return managing(site, both, sqlDecisions(site.db(), { lastResource: both[0] }));
    },
  },
  {
    parts: ['ServedParticipant'],
    withoutRefusals,
    backend: server,
    server,
    twoPhase: true,
    takeover: { after: /prepare transaction|xa prepare/ },
    async start(site) {
      await createAccounts(site);
      const [here, there] = await transports(site);
      const { db, directDb, leaseMs: idleMs, timeoutMs } = site;
      const served = serveParticipant(there, {
        participant: sqlParticipant('left', db()),
        operations: { add },
        idleMs,
        timeoutMs,
      });
      const participants = [
        remoteParticipant(here, { name: 'left', node: 'there', timeoutMs }),
        sqlParticipant('right', directDb()),
      ];
      const manager = managing(site, participants, sqlDecisions(directDb()));
      site.defer(() => manager.close({ drainMs: 0 }));
      return {
        health: () => served.health(),
        close: (options) => served.close(options),
        work: () => manager.work(),
      };
    },
  },
  {
    parts: ['LogFollower'],
    backend: server,
    server,
    twoPhase: true,
    takeover: { after: /update account/ },
    async start(site) {
      const { db, directDb, name, copy, timeoutMs, tell, defer } = site;
      await createAccounts(site);
      await migrate(directDb(), followerSchema);
      const member = logs.get(name) ?? (await logOfOne());
      logs.set(name, member);
      const { log, machine, close } = member;
      if (copy === 0) defer(close);
      const transactions = createLogTransactions({ log });
      const follower = followLog({
        machine,
        db: db(),
        prefix: 'a/',
        timeoutMs,
        onError: tell,
        apply: (tx) => add(tx, 1),
      });
      return {
        health: () => follower.health(),
        close: (options) => follower.close(options),
        async work() {
          const { index } = await transactions.transact((tx) => {
            tx.put('a/1', copy);
            return Promise.resolve();
          });
          let isThere = false;
          follower.reached(index).then(
            () => (isThere = true),
            () => undefined,
          );
          return () => isThere;
        },
      };
    },
  },
];

/** Both copies of a follower read one log. */
const logs = new Map<string, LogMember>();

export const rows: Row[] = [
  ...rowsOn('postgres'),
  ...rowsOn('mysql'),
  {
    parts: ['TransactionManager'],
    backend: 'postgres for the decisions alone',
    server: 'postgres',
    twoPhase: true,
    async start(site) {
      await createAccounts(site);
      return managing(site, databases({ ...site, db: site.directDb }), sqlDecisions(site.db()));
    },
  },
  {
    parts: ['TransactionManager'],
    withoutRefusals,
    backend: 'postgres with decisions in a log',
    server: 'postgres',
    twoPhase: true,
    slow: true,
    async start(site) {
      await createAccounts(site);
      return managing(site, databases(site), logDecisions(createMemoryLog()));
    },
  },
  {
    parts: ['ThreePhaseDecisions'],
    withoutRefusals,
    backend: 'postgres',
    server: 'postgres',
    twoPhase: true,
    async start(site) {
      await createAccounts(site);
      const [here, there] = await transports(site);
      const member = (transport: typeof here) =>
        threePhaseDecisions({
          transport,
          members: ['here', 'there'],
          storage: createMemoryLog(),
          timeoutMs: site.timeoutMs,
          onError: site.tell,
        });
      member(there);
      return managing(site, databases(site), member(here));
    },
  },
];
