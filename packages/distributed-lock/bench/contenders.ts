import type { ChildProcess } from 'node:child_process';
import { seededRandom } from '@quorate/runtime';
import { ask, median, ratio, readable, reportTable, runScript, type Where } from '@quorate/testing/bench';
import type { Rate, Slice } from './serve.js';

/** One way to do a thing, in a process of its own, so that one library does not pay for what another left behind. */
export interface Contender<Name extends string = string> {
  readonly name: Name;
  readonly process: ChildProcess;
}

/** Puts a client on a CPU. */
export type Place = (client: ChildProcess, where: Where) => void;

/** Starts a script that serves, once for each name, with the name and `given` as its argument. */
export async function startContenders<Name extends string>(
  script: URL,
  names: readonly Name[],
  given: object,
  place: Place,
): Promise<readonly Contender<Name>[]> {
  return Promise.all(
    names.map(async (name) => {
      const process = runScript(script, { ...given, name }, undefined);
      await ask(process, undefined);
      place(process, 'apart');
      return { name, process };
    }),
  );
}

/**
 * The rates of all contenders, for each round. All of them work in every round, one after the other, so that other load
 * on the machine affects them all. The order changes each time, because a machine is quicker after a contender that
 * left it idle.
 */
export async function rates(
  contenders: readonly Contender[],
  slice: Slice,
  rounds: number,
): Promise<readonly Rate[][]> {
  const found = contenders.map((): Rate[] => []);
  const random = seededRandom(1);
  for (let round = -1; round < rounds; round++) {
    const order = [...contenders.entries()]
      .map((entry) => ({ entry, at: random() }))
      .sort((a, b) => a.at - b.at);
    for (const {
      entry: [index, contender],
    } of order) {
      // A service runs for a long time, so code that is compiled late is compiled before the measurement.
      const forMs = round < 0 ? Math.max(1_000, slice.forMs) : slice.forMs;
      const rate = await ask<Rate>(contender.process, { ...slice, forMs });
      if (round >= 0) found[index]?.push(rate);
    }
  }
  return found;
}

/**
 * The rates of contenders that work one after the other. Client and server take turns then, so their CPUs decide what
 * is measured: on a CPU each, as on two machines, mostly the time that the other takes to wake up; on a shared one, all
 * the work of both.
 */
export async function showSequential(
  what: string,
  contenders: readonly Contender[],
  place: Place,
  forMs: number,
  rounds: number,
): Promise<void> {
  for (const where of ['together', 'apart'] as const) {
    for (const { process } of contenders) place(process, where);
    const found = await rates(contenders, { width: 1, forMs }, rounds);
    const cpus = where === 'apart' ? 'servers on one CPU and clients on another' : 'all on one CPU';
    showRates(`${what}, in sequence, ${cpus}`, contenders, found);
  }
}

/** A table of medians; the ratio is the median of the ratios to the first contender within a round. */
export function showRates(title: string, contenders: readonly Contender[], all: readonly Rate[][]): void {
  const perSecond = (index: number): number[] => (all[index] ?? []).map((rate) => rate.perSecond);
  reportTable(
    title,
    Object.fromEntries(
      contenders.map(({ name }, index) => [
        name,
        {
          'per second': readable(median(perSecond(index))),
          'relative to the first row': ratio(perSecond(index), perSecond(0)).toFixed(2),
          'CPU µs': median((all[index] ?? []).map(({ cpuUs }) => cpuUs)).toFixed(0),
        },
      ]),
    ),
  );
}
