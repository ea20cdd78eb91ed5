// The back office, which runs in every service beside its own work: a member of a Raft group that keeps locks, an entry in the
// registry, and a candidate for the status page. Orders do not depend on it. It has no orderly end, since it survives crashes.
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { openConfig, openNaming } from '@quorate/config-and-naming';
import { createLocks } from '@quorate/distributed-lock';
import { LockMachine, replicatedLockSpace } from '@quorate/distributed-lock/replicated-log';
import { createSqlLog, sqlLogSchema } from '@quorate/durable-log/sql';
import { openFlightRecorder } from '@quorate/flight-recorder';
import { createRaft, raftCodec } from '@quorate/raft-core';
import { startNode } from '@quorate/replicated-log';
import { describeError, retry, systemRuntime } from '@quorate/runtime';
import { migrate } from '@quorate/sql';
import type { Transport } from '@quorate/transport';
import { type ServiceName, SERVICES } from './names.ts';
import { offer } from './admin.ts';
import { openDatabase, openDirectory } from './servers.ts';
import { SETTINGS, writeStatusPage } from './status-page.ts';

interface OfficeOptions {
  readonly name: ServiceName;
  readonly address: string;
  /** The service's own database, which keeps its copy of the log. */
  readonly databaseUrl: string;
  /** The database with the tables that all share. */
  readonly officeUrl: string;
  readonly transport: Transport;
  readonly onClose: (close: () => Promise<void>) => void;
}

/** A fourth voter would not survive more failures than three. */
const membership = { voters: SERVICES.slice(0, 3), learners: SERVICES.slice(3) };

const onError = (error: unknown): void => console.error(describeError(error));
const insist = <T>(work: () => Promise<T>): Promise<T> =>
  retry(systemRuntime, work, { attempts: Infinity, minMs: 100, maxMs: 1_000, onRetry: onError });

/** Runs as long as the process. */
export async function runOffice(options: OfficeOptions): Promise<void> {
  const { name, address, officeUrl } = options;
  const space = await joinGroup(options);
  const locks = createLocks(space.backend(), { client: name, leaseMs: 1_500, onError });
  offer('lock', (key) => locks.inspect(key));

  const { db } = await openDatabase(officeUrl, 2);
  const { backend } = await openDirectory(db, process.env);
  const config = await insist(() => openConfig({ backend, ...SETTINGS, onError }));
  const naming = await insist(() => openNaming({ backend, onError }));
  await insist(() => naming.register(name, { id: name, address, ttlMs: 3_000 }));

  const compose = (): string => {
    const away = SERVICES.filter((one) => !naming.lookup(one).some(({ confirmed }) => confirmed));
    return `${config.get('banner')} ${away.length === 0 ? 'All services work.' : `Away: ${away.join(', ')}.`}`;
  };
  await insist(() => writeStatusPage(name, locks, db, compose));
}

/** Starts this service's node of the log, with a flight recorder if `SHOP_RECORD` names a folder. */
async function joinGroup({ name, databaseUrl, transport, onClose }: OfficeOptions) {
  const folder = process.env['SHOP_RECORD'];
  const recorder =
    folder === undefined ? undefined : await openFlightRecorder({ file: join(folder, `${name}.flight`) });
  const { db } = await openDatabase(databaseUrl, 2);
  const machine = new LockMachine();
  // The log stays locked until the database has noticed the death of the process before.
  const log = await insist(async () => {
    await migrate(db, sqlLogSchema);
    return startNode({
      core(recovered, seed) {
        const core = createRaft({ id: name, membership, recovered, seed });
        return recorder?.record(core) ?? core;
      },
      codec: raftCodec({ group: 'shop' }),
      storage: createSqlLog({ database: db, name }),
      stateMachine: machine,
      tickMs: 75,
      transport,
      onError,
    });
  });
  offer('member', () => log.status());
  if (folder !== undefined) {
    onClose(async () => {
      // The state at the end of the recording, to compare a replay with.
      const { role, term, vote, leader, last, commit, applied, dropped } = log.status();
      const state = JSON.stringify({ role, term, vote, leader, last, commit, applied, dropped });
      await recorder?.close();
      await writeFile(join(folder, `${name}.json`), state);
    });
  }
  return replicatedLockSpace({ log, machine });
}
