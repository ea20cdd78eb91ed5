// Formats that need no server. Where peers exchange them, the present code must also write the same bytes as the release.
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { createRing, decodeRing, migrate, plan } from '@quorate/hash-ring';
import { createAnchor, decodeAnchor } from '@quorate/hash-ring/anchor';
import { createJump, decodeJump } from '@quorate/hash-ring/jump';
import { createKetama, decodeKetama } from '@quorate/hash-ring/ketama';
import { createMaglev, decodeMaglev } from '@quorate/hash-ring/maglev';
import { createRendezvous, decodeRendezvous } from '@quorate/hash-ring/rendezvous';
import { KvMachine } from '@quorate/replicated-log/kv';
import { type Command, encodeCommand } from '../../../packages/replicated-log/src/core/commands.js';
import { encodeKvCommand } from '../../../packages/replicated-log/src/core/kv-format.js';
import { SessionMachine } from '../../../packages/replicated-log/src/session-machine.js';
import type { Site } from '../site.js';
import { hex, type Store, text } from '../store.js';

const NODES = ['a', 'b', 'ç'];
const PLACEMENTS = [
  [() => createRing(NODES), decodeRing],
  [() => createKetama(NODES), decodeKetama],
  [() => createRendezvous(NODES), decodeRendezvous],
  [() => createJump(NODES), decodeJump],
  [() => createMaglev(NODES), decodeMaglev],
  [() => createAnchor(NODES, { capacity: 8 }), decodeAnchor],
] as const;

const ownersIn = (placement: { get(key: string): string | undefined }): string =>
  Array.from({ length: 100 }, (_, at) => placement.get(`user ${at}`)).join('');
const describePlacements = () =>
  PLACEMENTS.map(([create]) => ({ bytes: hex(create().toBytes()), owners: ownersIn(create()) }));

const placements: Store<ReturnType<typeof describePlacements>> = {
  name: 'ring-placements',
  write: () => Promise.resolve(describePlacements()),
  read(_, saved) {
    const decoded = PLACEMENTS.map(([, decode], at) =>
      ownersIn(decode(Buffer.from(saved[at]?.bytes ?? '', 'hex'))),
    );
    assert.deepEqual(
      decoded,
      saved.map(({ owners }) => owners),
    );
    assert.deepEqual(describePlacements(), saved);
    return Promise.resolve();
  },
};

function move(site: Site, mover: (index: number) => void, load: (file: string) => Uint8Array | undefined) {
  const file = join(site.folder, 'checkpoint');
  const ring = createRing(NODES, { pointsPerWeight: 20 });
  const save = (bytes: Uint8Array) => {
    writeFileSync(file, bytes);
  };
  const options = { concurrency: 1, checkpoint: { load: () => load(file), save } };
  return migrate(
    plan(ring, ring.with({ add: ['d'] })),
    (_, { index }) => {
      mover(index);
    },
    options,
  );
}

const checkpoint: Store = {
  name: 'ring-checkpoint',
  async write(site) {
    await assert.rejects(
      move(
        site,
        (index) => {
          if (index === 9) throw new Error('the deployment begins');
        },
        () => undefined,
      ),
      { code: 'MIGRATION_FAILED' },
    );
  },
  async read(site) {
    const moved: number[] = [];
    const { resumed } = await move(site, (index) => moved.push(index), readFileSync);
    assert.deepEqual([resumed, moved[0]], [9, 9]);
  },
};

async function wallOfClock(site: Site, behindMs: number): Promise<number> {
  const kit = await import('@quorate/logical-clocks');
  const { fileBoundStore } = await import('@quorate/logical-clocks/file').catch(() => kit as never);
  const runtime = { ...site.runtime, now: () => site.runtime.now() - behindMs };
  const clock = await kit.openHlc({ node: 'a', store: fileBoundStore(join(site.folder, 'bound')), runtime });
  const { wall } = clock.now();
  await clock.close();
  return wall;
}

const clockBound: Store<number> = {
  name: 'clock-bound',
  write: (site) => wallOfClock(site, 0),
  async read(site, wall) {
    // The wall clock was set back to just before the last time.
    assert.ok((await wallOfClock(site, site.runtime.now() - wall + 300)) > wall, 'the clock went back');
  },
};

const put = (key: string, ttlMs?: number) =>
  encodeKvCommand({
    type: 'put',
    key,
    value: Buffer.from(`${key} é`),
    ...(ttlMs !== undefined && { ttlMs }),
  });
const inSession: Command = {
  kind: 'session',
  timeMs: 100_002,
  session: 1,
  sequence: 1,
  acknowledged: 0,
  data: put('once'),
};
const entriesOf = (first: number, commands: readonly Command[]) =>
  commands.map((command, at) => ({
    index: first + at,
    term: 1,
    kind: 'command' as const,
    data: encodeCommand(command),
  }));

/** A snapshot of a key-value store with a session that remembers a result. A corrected time needs version 2. */
const sessions = (version: 1 | 2): Store<{ commands: string[]; snapshot: string }> => {
  async function write() {
    const machine = new SessionMachine(new KvMachine());
    const entries = entriesOf(1, [
      { kind: 'open', timeMs: 100_000, ttlMs: 60_000 },
      { kind: 'plain', timeMs: 100_001, data: put('expiring', 5_000) },
      inSession,
      { kind: version === 1 ? 'tick' : 'clock', timeMs: 70_002 },
    ]);
    machine.apply(entries);
    return {
      commands: entries.map(({ data }) => hex(data)),
      snapshot: hex(await buffer(machine.snapshot())),
    };
  }
  return {
    name: `sessions-version-${version}`,
    since: version,
    write,
    async read(_, saved) {
      const present = await write();
      assert.deepEqual(present.commands, saved.commands);
      // The second release wrote version 2 for both.
      const isOfVersion = ({ snapshot }: typeof saved) => snapshot.startsWith(`0${version}`, 8);
      if ([present, saved].every(isOfVersion)) assert.equal(present.snapshot, saved.snapshot);
      const machine = new SessionMachine(new KvMachine());
      await machine.restore(Readable.from([Buffer.from(saved.snapshot, 'hex')]));
      assert.equal(machine.clockMs, version === 1 ? 100_002 : 70_002);
      const [repeated] = machine.apply(entriesOf(5, [{ ...inSession, timeMs: 0 }]));
      assert.equal(repeated?.kind, 'result');
      const [once, expiring] = ['once', 'expiring'].map((key) => machine.query({ type: 'get', key })[0]?.[1]);
      assert.deepEqual([text(once?.value), once?.version, expiring?.expiresAtMs], ['once é', 3, 105_001]);
    },
  };
};

const BUS_MESSAGES = [
  { kind: 'here' },
  { kind: 'bye' },
  { kind: 'packets', packets: [Buffer.from([0, 255]), Buffer.alloc(200, 7)] },
  { kind: 'taken', epoch: 2 ** 40, bytes: 300 },
] as const;

async function describeLink() {
  const { encodeBusMessage, subjectOf } = await import('../../../packages/transport/src/core/bus-message.js');
  return {
    subjects: [subjectOf('shop é'), subjectOf('shop é', 'node.1')],
    messages: BUS_MESSAGES.map((message) => hex(encodeBusMessage('nœud', message))),
  };
}

const brokerLink: Store<Awaited<ReturnType<typeof describeLink>>> = {
  name: 'broker-link',
  since: 2,
  write: describeLink,
  async read(_, saved) {
    const { readBusMessage } = await import('../../../packages/transport/src/core/bus-message.js');
    const asText = (message: object) =>
      JSON.stringify(Object.entries(message).sort(), (_, value: unknown) =>
        value instanceof Uint8Array ? Buffer.from(value) : value,
      );
    assert.deepEqual(
      saved.messages.map((bytes) => asText(readBusMessage(Buffer.from(bytes, 'hex')))),
      BUS_MESSAGES.map((message) => asText({ ...message, from: 'nœud' })),
    );
    assert.deepEqual(await describeLink(), saved);
  },
};

export const byteStores: Store[] = [placements, checkpoint, clockBound, sessions(1), sessions(2), brokerLink];
