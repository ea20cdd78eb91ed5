import { decisionConformance } from '@quorate/atomic-commit/conformance';
import { logDecisions } from '@quorate/atomic-commit/durable-log';
import { replicatedDecisions } from '@quorate/atomic-commit/replicated-log';
import { threePhaseDecisions } from '@quorate/atomic-commit/three-phase';
import { createMemoryLog, createMemoryMedium } from '@quorate/durable-log';
import { createRaft, raftCodec } from '@quorate/raft-core';
import { startNode } from '@quorate/replicated-log';
import { createKvClient, type KvClient, KvMachine } from '@quorate/replicated-log/kv';
import { createMemoryNetwork, createTransport } from '@quorate/transport';
import * as fc from 'fast-check';
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest';
import { decodeDecision, encodeDecision } from '../src/core/decision-format.js';
import { decisionRules } from './decisions-suite.js';

const runner = { describe, it };

decisionConformance({
  name: 'a log',
  runner,
  emptyLog: () => Promise.resolve(logDecisions(createMemoryLog())),
});

decisionConformance({
  name: 'three-phase commit',
  runner,
  async emptyLog() {
    const network = createMemoryNetwork();
    const members = ['a', 'b'];
    const logs = members.map(async (member) => {
      const transport = createTransport(network.link(member));
      onTestFinished(() => transport.close());
      await transport.start();
      return threePhaseDecisions({ transport, members, storage: createMemoryLog(), timeoutMs: 60_000 });
    });
    return (await Promise.all(logs))[0] ?? expect.unreachable();
  },
});

it('three-phase commit says that a member is silent, and calls no branch foreign that this member may know', async () => {
  await using transport = createTransport(createMemoryNetwork().link('a'));
  await transport.start();
  const member = threePhaseDecisions({
    transport,
    members: ['a', 'b'],
    storage: createMemoryLog(),
    timeoutMs: 10,
    onError: () => undefined,
  });
  await member.announce?.('quorate/a/1-0');
  expect(member.health()).toMatchObject({ status: 'degraded', lastError: { code: 'MEMBERS_MISSING' } });
  expect(await member.hasEpoch?.('quorate-epoch/a/1', 'quorate/a/1-0')).toBe(true);
  await expect(member.hasEpoch?.('quorate-epoch/a/1', 'quorate/a/1-1')).rejects.toThrow('MEMBERS_MISSING');
  member.close();
  expect(member.health().status).toBe('stalled');
});

describe('decisions in a log on this machine', () => {
  decisionRules(() => Promise.resolve(logDecisions(createMemoryLog())));

  it('are shown to nobody if the disk did not take them', async () => {
    const storage = createMemoryLog();
    const decisions = logDecisions(storage);
    vi.spyOn(storage, 'write').mockRejectedValueOnce(new Error('the disk is full'));
    const decision = { id: 'quorate/a/1-0', receipts: {} };
    await expect(decisions.decide(decision, 'commit')).rejects.toThrow('the disk is full');
    // Recovery would commit at one participant, and after a restart roll back at the others.
    expect(await decisions.unfinished('quorate/a/')).toEqual([]);
    await expect(decisions.find(decision.id)).rejects.toThrow('the disk is full');
    await expect(decisions.decide(decision, 'abort')).rejects.toThrow('the disk is full');
  });

  it('are there after a crash, also behind a snapshot', async () => {
    const medium = createMemoryMedium();
    const first = logDecisions(createMemoryLog({ medium }), { keep: 100 });
    const ids = Array.from({ length: 20_100 }, (_, number) => `quorate/a/1-${String(number)}`);
    await Promise.all(ids.map((id) => first.decide({ id, receipts: { orders: '7' } }, 'commit')));
    await first.complete(ids.slice(0, -3));
    await first.decide({ id: 'quorate/a/2-0', receipts: {} }, 'commit');
    medium.crash();

    const storage = createMemoryLog({ medium });
    const second = logDecisions(storage, { keep: 100 });
    const open = await second.unfinished('quorate/a/');
    expect(open.map(({ id }) => id)).toEqual([...ids.slice(-3), 'quorate/a/2-0']);
    expect(open[0]?.receipts).toEqual({ orders: '7' });
    expect(await second.find(ids.at(-4) ?? '')).toBe('commit');
    expect(await second.find(ids[0] ?? '')).toBeUndefined();
    await storage.close();
  });
});

describe('decisions in a replicated log', () => {
  let kv: KvClient;
  let close: () => Promise<void>;

  beforeAll(async () => {
    const transport = createTransport(createMemoryNetwork().link('a'));
    const node = await startNode({
      core: (recovered, seed) =>
        createRaft({ id: 'a', membership: { voters: ['a'], learners: [] }, recovered, seed }),
      codec: raftCodec({ group: 'decisions' }),
      transport,
      storage: createMemoryLog(),
      stateMachine: new KvMachine(),
      tickMs: 5,
    });
    await transport.start();
    kv = createKvClient(node);
    close = async () => {
      await node.close();
      await transport.close();
    };
  });

  afterAll(() => close());

  decisionRules(() => Promise.resolve(replicatedDecisions(kv)));

  decisionConformance({
    name: 'a replicated log',
    runner,
    async emptyLog() {
      for (const [key] of await kv.list('decision/')) await kv.delete(key);
      return replicatedDecisions(kv);
    },
  });
});

describe('the format of decisions', () => {
  const text = fc.string({ unit: 'binary', maxLength: 40 });

  it('keeps its first version readable', () => {
    const commit = Buffer.from('01010d71756f726174652f612f312d3001066f726465727303373331', 'hex');
    expect(decodeDecision(commit)).toEqual({
      kind: 'commit',
      id: 'quorate/a/1-0',
      receipts: { orders: '731' },
    });
    const complete = Buffer.from('0103010d71756f726174652f612f312d30', 'hex');
    expect(decodeDecision(complete)).toEqual({ kind: 'complete', ids: ['quorate/a/1-0'] });
  });

  it('gives back what was written, and refuses everything else with an error of its own', async () => {
    await fc.assert(
      fc.property(
        text,
        fc.dictionary(text, text),
        fc.constantFrom('commit', 'abort'),
        (id, receipts, kind) => {
          expect(decodeDecision(encodeDecision({ kind, id, receipts }))).toEqual({ kind, id, receipts });
        },
      ),
    );
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 60 }), (bytes) => {
        try {
          const record = decodeDecision(bytes);
          expect(Buffer.from(encodeDecision(record))).toEqual(Buffer.from(bytes));
        } catch (error) {
          expect(error).toMatchObject({ code: 'MALFORMED_BYTES' });
        }
      }),
    );
  });
});
