// Plain writes beside those of an earlier commit. Options: --commit, --mode, --seconds (for each mode), --writers, --profile FOLDER.
import { parseArgs } from 'node:util';
import { systemRuntime } from '@quorate/runtime';
import {
  ask,
  endScripts,
  median,
  quantile,
  ratio,
  readable,
  reportTable,
  runScript,
} from '@quorate/testing/bench';
import type { Round, Setup } from './plain-writes/group.js';

/** The share of the time in which rounds do not count. */
const WARM_UP = 0.25;
const MODES = ['primary', 'quorum', 'multi-primary', 'causal', 'consensus'] as const;
const { values: options } = parseArgs({
  options: {
    commit: { type: 'string', default: '2d89271' },
    mode: { type: 'string', multiple: true, default: [...MODES] },
    seconds: { type: 'string', default: '18' },
    writers: { type: 'string', default: '64' },
    profile: { type: 'string' },
  },
});

function cellsOf(before: readonly Round[], now: readonly Round[]): Record<string, string> {
  const column = (rounds: readonly Round[], name: keyof Round): number[] => rounds.map((one) => one[name]);
  const timed = (name: keyof Round): string =>
    `${readable(median(column(now, name)))} (${ratio(column(now, name), column(before, name)).toFixed(2)})`;
  const perWrite = (name: keyof Round): string =>
    [before, now]
      .map((rounds) => readable(rounds.reduce((sum, one) => sum + one[name], 0) / rounds.length))
      .join(' → ');
  const ratios = now.map(({ rate }, round) => rate / (before[round]?.rate ?? Number.NaN));
  // The ranks around the middle that hold the true median in 19 of 20 runs.
  const margin = 0.98 / Math.sqrt(ratios.length);
  return {
    rounds: String(now.length),
    'writes/s': timed('rate'),
    '95 % interval': [-margin, margin]
      .map((off) => quantile(ratios, Math.max(0, 0.5 + off)).toFixed(2))
      .join('–'),
    'CPU µs': timed('cpuUs'),
    messages: perWrite('messages'),
    bytes: perWrite('bytes'),
    commits: perWrite('commits'),
  };
}

const rows: Record<string, Record<string, string>> = {};
for (const mode of MODES.filter((one) => options.mode.includes(one))) {
  const sides = [options.commit, undefined].map((commit) => {
    const setup: Setup = { commit, mode, writers: Number(options.writers) };
    const child = runScript(new URL('plain-writes/group.ts', import.meta.url), setup, options.profile);
    return { child, rounds: [] as Round[] };
  });
  await Promise.all(sides.map(({ child }) => ask(child, undefined)));
  const startMs = systemRuntime.monotonic();
  const passed = (): number => (systemRuntime.monotonic() - startMs) / 1_000 / Number(options.seconds);
  for (let round = 0; passed() < 1; round++) {
    const isWarm = passed() > WARM_UP;
    for (const { child, rounds } of round % 2 === 0 ? sides : sides.toReversed()) {
      const result = await ask<Round>(child, round);
      if (isWarm) rounds.push(result);
    }
  }
  await endScripts();
  rows[mode] = cellsOf(sides[0]?.rounds ?? [], sides[1]?.rounds ?? []);
}
reportTable(`Plain writes beside ${options.commit}, ${options.writers} writers, 256 bytes`, rows);
