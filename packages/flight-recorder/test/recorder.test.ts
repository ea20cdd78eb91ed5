// @tier slow
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Cluster, swarm } from '@quorate/consensus-simulation';
import { openFlightRecorder, replay } from '@quorate/flight-recorder';
import { main } from '@quorate/flight-recorder/cli';
import { createPaxos } from '@quorate/paxos-core';
import { createRaft } from '@quorate/raft-core';
import type { ConsensusCore } from '@quorate/replicated-log';
import type { CoreSetup } from '@quorate/replicated-log/conformance';
import { QuorateError, seededRandom, systemRuntime } from '@quorate/runtime';
import { createZab } from '@quorate/zab-core';
import { afterAll, describe, expect, it, onTestFinished, vi } from 'vitest';
import { readRecords, RecordWriter } from '../src/core/records.js';
import { newRing, readRing } from '../src/core/ring.js';
import { ValueReader, ValueWriter } from '../src/core/values.js';
import { RingFile } from '../src/ring-file.js';

type Core = ConsensusCore<unknown>;
const folder = mkdtempSync(join(tmpdir(), 'quorate-flight-'));
afterAll(() => rmSync(folder, { recursive: true }));
let files = 0;
const newFile = (): string => join(folder, String(++files));
/** Each reading of the clock takes a millisecond. */
let nowMs = 0;
const runtime = { ...systemRuntime, now: () => ++nowMs };
const SECRET = 'card 4111 1111 1111 1111';
const SMALL = 2 ** 16;

const loner = (): Core => createRaft({ id: 'a', seed: 1, membership: { voters: ['a'], learners: [] } });
const stepsOf = (file: string) => [...replay(readFileSync(file))];

function work(core: Core, rounds: number, compacts = true): void {
  for (let round = 0; round < rounds; round++) {
    core.tick();
    core.propose([Buffer.from(SECRET)], [`p${core.status().last}`]);
    while (core.hasEffects()) {
      const { seq, committed } = core.takeEffects();
      core.persisted(seq);
      for (const { index } of committed) core.applied(index);
    }
    const meta = core.snapshotMeta();
    if (compacts && meta !== undefined && round % 50 === 49) core.compact(meta, meta.index);
  }
}

async function recording(rounds: number, file = newFile(), core = loner()): Promise<string> {
  await using recorder = await openFlightRecorder({ file, runtime, maxBytes: SMALL });
  work(recorder.record(core), rounds);
  return file;
}

describe.each<[string, (setup: CoreSetup) => Core]>([
  ['raft', createRaft],
  ['paxos', createPaxos],
  ['zab', createZab],
])('%s under faults', (_, create) => {
  it('is replayed to the same last status, without its commands', async () => {
    let commands = 0;
    for (let seed = 1; seed <= 12; seed++) {
      const [file, onError] = [newFile(), vi.fn()];
      const recorder = await openFlightRecorder({ file, runtime, onError });
      const cluster = new Cluster({
        seed,
        size: 5,
        faults: swarm(seed, seed % 2 === 0),
        create: (setup) => (setup.id === 'n1' ? recorder.record(create(setup)) : create(setup)),
      });
      cluster.run(200);
      await recorder.close();
      expect(onError).not.toHaveBeenCalled();
      const steps = stepsOf(file);
      expect(steps.at(-1)?.status, `seed ${seed}`).toEqual(cluster.nodes.get('n1')?.core.status());
      const entries = steps
        .flatMap(({ input, result }) =>
          input === 'takeEffects' ? (result as ReturnType<Core['takeEffects']>).committed : [],
        )
        .filter(({ kind }) => kind === 'command');
      expect(entries.filter(({ data }) => data.some(Boolean))).toEqual([]);
      commands += entries.length;
    }
    expect(commands).toBeGreaterThan(100);
  });

  it('can be copied at any moment: the copy answers every input like the original', () => {
    const textOf = (value: unknown): string =>
      JSON.stringify(value, (_, part: unknown) => {
        const { kind, data, commands } = (part ?? {}) as {
          kind?: string;
          data?: Uint8Array;
          commands?: Uint8Array[];
        };
        if (kind === 'command') return { ...(part as object), data: data?.length };
        if (commands !== undefined)
          return { ...(part as object), commands: commands.map(({ length }) => length) };
        if (part instanceof Uint8Array) return Buffer.from(part).toJSON();
        return part instanceof Map ? [...part] : part;
      });
    let copies = 0;
    const twinned = (core: Core): Core => {
      let [copy, calls] = [undefined as Core | undefined, 0];
      return new Proxy(core, {
        get: (_, name: keyof Core) =>
          name === 'id'
            ? core.id
            : (...args: unknown[]) => {
                const image = ++calls % 199 === 0 ? new ValueWriter().write(core) : undefined;
                if (image?.metFunction === false) {
                  copy = new ValueReader(image.bytes.finish()).read() as Core;
                  copies++;
                }
                const call = (one: Core): unknown => (one[name] as (...args: unknown[]) => unknown)(...args);
                const result = call(core);
                if (copy !== undefined && name !== 'status') {
                  const [own, other] = [textOf(result), textOf(call(copy))];
                  if (own !== other) expect(other).toBe(own);
                }
                return result;
              },
      });
    };
    for (let seed = 1; seed <= 8; seed++)
      new Cluster({
        seed,
        size: 5,
        faults: swarm(seed, seed % 2 === 0),
        create: (setup) => twinned(create(setup)),
      }).run(200);
    expect(copies).toBeGreaterThan(100);
  });
});

describe('the file', () => {
  it('keeps its size, has the newest inputs and no command, however often the ring turns', async () => {
    const [file, core] = [newFile(), loner()];
    for (let run = 0; run < 8; run++) await recording(420, file, core);
    const bytes = readFileSync(file);
    expect(readRing(bytes).ring.lap).toBeGreaterThan(4);
    expect(bytes.length).toBeLessThanOrEqual(SMALL);
    expect(bytes.includes(SECRET)).toBe(false);
    const steps = stepsOf(file);
    expect(steps[0]?.status.commit).toBeGreaterThan(2_000);
    expect(steps.at(-1)?.status).toEqual(core.status());
  });

  it('keeps the run before a restart', async () => {
    const file = await recording(40);
    const before = stepsOf(file);
    expect(stepsOf(await recording(40, file)).slice(0, before.length)).toEqual(before);
    expect(stepsOf(file)).toHaveLength(2 * before.length);
  });

  it('has the input at which the core threw before the error goes on', async () => {
    const file = newFile();
    await using recorder = await openFlightRecorder({ file });
    expect(() => recorder.record(loner()).applied(99)).toThrow('index');
    expect(stepsOf(file).at(-1)).toMatchObject({
      input: 'applied',
      args: [99],
      error: { code: 'INVALID_OPTION' },
    });
  });

  it('is replayed up to where it is cut off or damaged', async () => {
    const bytes = readFileSync(await recording(60));
    const times = (file: Uint8Array): number[] => [...replay(file)].map(({ atMs }) => atMs);
    const whole = times(bytes);
    const lengths = new Set<number>();
    for (let at = 8; at < bytes.length; at += 97) {
      const cut = times(bytes.subarray(0, at));
      expect(cut).toEqual(whole.slice(0, cut.length));
      expect(times(bytes.map((byte, index) => (index === at ? byte ^ 1 : byte)))).toEqual(cut);
      lengths.add(cut.length);
    }
    expect(lengths.size).toBeGreaterThan(3);
  });

  it('gives typed errors for hostile records behind valid checksums', async () => {
    const { blocks } = readRing(readFileSync(await recording(40)));
    const random = seededRandom(1);
    let refused = 0;
    for (let round = 0; round < 300; round++) {
      for (const block of blocks) {
        try {
          Array.from(readRecords(block.map((byte) => (random() < 0.003 ? random() * 256 : byte))));
        } catch (error) {
          expect(error).toBeInstanceOf(QuorateError);
          refused++;
        }
      }
    }
    expect(refused).toBeGreaterThan(100);
  });

  it.each([
    ['another status', loner()],
    ['something that is no core', {}],
  ])('is refused if it leads to %s', (_, content) => {
    const ring = newRing(SMALL);
    const block = new RecordWriter()
      .add({ kind: 'checkpoint', atMs: 0, content })
      .add({ kind: 'status', atMs: 0, content: 1 });
    const file = Buffer.concat([ring.header, ring.append(block.bytes.finish()).bytes]);
    expect(() => [...replay(file)]).toThrow('REPLAY_DIVERGED');
  });

  it('is left alone if it is something else', async () => {
    const file = newFile();
    writeFileSync(file, SECRET);
    await expect(openFlightRecorder({ file })).rejects.toThrow('NOT_A_RECORDING');
    expect(readFileSync(file, 'utf8')).toBe(SECRET);
  });
});

describe('the node goes on', () => {
  it('when the recorder fails, which says why', async () => {
    const [core, onError] = [loner(), vi.fn()];
    work(core, 1_000, false);
    await using recorder = await openFlightRecorder({ file: newFile(), maxBytes: SMALL, onError });
    work(recorder.record(core), 100);
    expect(core.status().commit).toBeGreaterThan(1_050);
    expect(onError).toHaveBeenCalledOnce();
    expect(String(onError.mock.lastCall?.[0])).toMatch(/maxBytes must be at least \d+/);
  });

  it('when the disk does not keep up: memory stays bounded, and recording resumes after a gap', async () => {
    const append = vi.spyOn(RingFile.prototype, 'append');
    onTestFinished(() => append.mockRestore());
    const file = newFile();
    const recorder = await openFlightRecorder({ file, runtime, maxBytes: SMALL });
    const core = recorder.record(loner());
    // No write ends while this runs.
    work(core, 10_000);
    const ringFile = append.mock.contexts[0] as RingFile;
    expect(ringFile.queuedBytes).toBeLessThan(2 * SMALL);
    await expect.poll(() => ringFile.queuedBytes).toBe(0);
    work(core, 100);
    await recorder.close();
    expect(stepsOf(file).at(-1)?.status).toEqual(core.status());
  });
});

it('quorate-replay prints elections, chosen steps, and what is wrong', async () => {
  const lines: unknown[] = [];
  for (const name of ['log', 'error'] as const)
    vi.spyOn(console, name).mockImplementation((line) => lines.push(line));
  onTestFinished(() => void vi.restoreAllMocks());
  const run = async (...args: string[]): Promise<string> =>
    `${await main(args)}\n${lines.splice(0).join('\n')}`;
  const file = await recording(40);
  expect(await run(file)).toMatch(/^0.*→ follower, term 0.*→ leader, term 1, leader a.*After step/s);
  expect((await run(file, '--from', '3', '--to', '5')).match(/(?<=^ +)\d+/gm)).toEqual(['3', '4', '5']);
  expect(await run(file, '--to', 'x')).toMatch(/^2.*--to must be/s);
  writeFileSync(file, readFileSync(file).subarray(0, 100));
  expect(await run(file)).toMatch(/^1.*cut off/s);
});
