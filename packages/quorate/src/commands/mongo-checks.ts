/** The checks of `quorate doctor` on MongoDB. */
import type { MongoDatabase } from '@quorate/mongodb';
import { describeError, errorCode } from '@quorate/runtime';
import type { Document } from 'mongodb';
import { storesOf } from '../own-stores.js';
import { type Check, finding } from './checks.js';

/** The oldest line of versions that the tests run on. */
const OLDEST = '8.0';
const ACTIONS = ['find', 'insert', 'update', 'remove', 'createCollection', 'createIndex', 'changeStream'];

/** An answer to `connectionStatus`. */
interface AuthInfo {
  readonly authenticatedUsers: readonly unknown[];
  readonly authenticatedUserPrivileges?: readonly {
    readonly resource: { readonly db?: string; readonly collection?: string; readonly anyResource?: true };
    readonly actions: readonly string[];
  }[];
}

/** The checks by name. */
export function mongoChecks(database: MongoDatabase): Record<string, Check> {
  const { db } = database;
  const ask = (command: Document, signal: AbortSignal): Promise<Document> =>
    db.client.db('admin').command(command, { signal });
  return {
    async version(signal) {
      const version = String((await ask({ buildInfo: 1 }, signal))['version']);
      const isOld = version.localeCompare(OLDEST, 'en', { numeric: true }) < 0;
      return finding(
        `MongoDB ${version}`,
        isOld ? 'note' : 'ok',
        `the toolkit is tested on MongoDB ${OLDEST} and newer`,
      );
    },
    async transactions(signal) {
      const {
        msg,
        setName,
        arbiters = [],
      } = (await ask({ hello: 1 }, signal)) as { msg?: string; setName?: string; arbiters?: unknown[] };
      if (msg === 'isdbgrid') return { status: 'ok', found: 'a sharded cluster' };
      if (setName === undefined)
        return finding(
          'a standalone server has none',
          'fail',
          'start it with --replSet rs0 and run rs.initiate() once; one member is enough',
        );
      const mend =
        'an arbiter holds no data, so all parts wait while a secondary is down; use three members with data';
      return finding(`the replica set ${setName}`, arbiters.length > 0 ? 'note' : 'ok', mend);
    },
    async collections() {
      try {
        await storesOf(database).setUp(false);
        return { status: 'ok', found: `up to date in ${db.databaseName}` };
      } catch (error) {
        if (errorCode(error) !== 'SCHEMA_OUTDATED') throw error;
        return finding(
          describeError(error),
          'note',
          'quorate() makes them; with migrate: false, run quorate migrate',
        );
      }
    },
    async grants(signal) {
      const info = (await ask({ connectionStatus: 1, showPrivileges: true }, signal))['authInfo'] as AuthInfo;
      if (info.authenticatedUsers.length === 0) return { status: 'ok', found: 'the client has no user' };
      const granted = (info.authenticatedUserPrivileges ?? []).flatMap(({ resource, actions }) =>
        resource.anyResource === true ||
        (resource.collection === '' && ['', db.databaseName].includes(resource.db ?? '-'))
          ? actions
          : [],
      );
      const missing = granted.includes('anyAction')
        ? []
        : ACTIONS.filter((action) => !granted.includes(action));
      const found =
        missing.length === 0 ? 'complete' : `not granted on the whole database: ${missing.join(', ')}`;
      return finding(
        found,
        missing.length === 0 ? 'ok' : 'note',
        `grant the role readWrite on ${db.databaseName}`,
      );
    },
    'write concern'() {
      const w = db.writeConcern?.w;
      const mend =
        'an election can take back your own commits, and their events with them; add w=majority to the connection URL';
      const found = w === undefined ? "the server's default" : `w=${w}`;
      return Promise.resolve(finding(found, w === undefined || w === 'majority' ? 'ok' : 'note', mend));
    },
  };
}
