// Copies of the calls of one branch, or of one message, overlap in the user's own transactions. Their work meets real deadlocks,
// and treats them as programs do. Each copy is repeated until it has an answer. The oracle is the table of effects.
import { createInbox } from 'quorate/outbox';
import { deferred, errorCode, seededRandom } from 'quorate/runtime';
import { isRetryable, type SqlTransaction } from 'quorate/sql';
import { barrier } from 'quorate/tcc-saga';
import { CLIENTS, type Site } from './deadlock-site.js';

const FATES = [
  'succeeds',
  'passes a deadlock on',
  'replaces a deadlock with its own error',
  'catches a deadlock and returns',
  'fails, and its caller commits',
] as const;
type Fate = (typeof FATES)[number];
type Op = 'try' | 'confirm' | 'cancel' | 'run' | 'compensate' | 'message';

/** The calls of a phase overlap. */
const STORIES: readonly (readonly (readonly Op[])[])[] = [
  [['try'], ['confirm']],
  [['try', 'cancel'], ['try']],
  [['try'], ['cancel', 'try']],
  [['run', 'compensate'], ['run']],
  [['run'], ['run']],
  [['message'], ['message']],
];
const MAX_ATTEMPTS = 30;
const inbox = createInbox({ consumer: 'stock' });

/** Plays a seed, and returns what is wrong. */
export async function deadlockTrial(
  site: Site,
  seed: number,
  count: (what: string) => void = () => undefined,
): Promise<string[]> {
  const random = seededRandom(seed);
  const pick = <T>(from: readonly T[]): T => from[Math.floor(random() * from.length)] as T;
  const [gid, story, client] = [`seed ${seed}`, pick(STORIES), pick(CLIENTS)];
  const answers: { op: Op; result: unknown }[] = [];

  async function work(tx: SqlTransaction, effect: string, fate: Fate): Promise<string> {
    count(`work that ${fate}`);
    if (fate === 'fails, and its caller commits') throw new RangeError('sold out');
    await site.write(tx, gid, effect);
    if (fate === 'succeeds') return effect;
    return site.deadlock(tx).catch((error: unknown) => {
      if (isRetryable(error)) count('deadlocks');
      if (fate === 'catches a deadlock and returns') return effect;
      throw fate === 'passes a deadlock on' ? error : new Error('the stock could not be changed');
    });
  }

  async function deliver(op: Op, name: string, fates: Fate[], onWork: () => void): Promise<void> {
    for (let attempt = 1; ; attempt++) {
      let fate: Fate = 'succeeds';
      try {
        const answer = await site.clients[client]((tx) => {
          const run = (): Promise<string> => {
            onWork();
            return work(tx, `${op} ${name}.${attempt}`, (fate = fates.shift() ?? 'succeeds'));
          };
          const call =
            op === 'message' ? inbox.once(tx, gid, run) : barrier(tx, { gid, branch: 'stock', op }, run);
          return call.catch((error: unknown) => {
            if (!(error instanceof RangeError)) throw error;
          });
        });
        if (answer === undefined) continue;
        answers.push({ op, result: answer.result });
        return;
      } catch (error) {
        if (errorCode(error) === 'BARRIER_SUSPENDED') return;
        const isExpected = (fate as Fate) !== 'succeeds' || isRetryable(error);
        if (!isExpected || attempt >= MAX_ATTEMPTS) throw error;
      }
    }
  }

  // All draws come first, so that a seed has one plan however its calls interleave.
  const phases = story.map((ops) =>
    [...ops, pick(ops), ...(random() < 0.5 ? [pick(ops)] : [])].map((op) => ({
      op,
      fates: [pick(FATES), ...(random() < 0.3 ? [pick(FATES)] : [])],
      waitsForWork: random() < 0.7,
    })),
  );
  const problems: string[] = [];
  for (const [phase, copies] of phases.entries()) {
    const working = deferred();
    const ends = await Promise.allSettled(
      copies.map(async ({ op, fates, waitsForWork }, at) => {
        if (at > 0 && waitsForWork) await working.promise;
        await deliver(op, `${phase}.${at}`, fates, working.resolve).finally(working.resolve);
      }),
    );
    for (const end of ends) if (end.status === 'rejected') problems.push(String(end.reason));
  }
  problems.push(...judge(story.flat(), await site.effectsOf(gid), answers));
  return problems.map((problem) => `seed ${seed}, ${client}: ${problem}`);
}

function judge(ops: readonly Op[], effects: string[], answers: { op: Op; result: unknown }[]): string[] {
  const done = effects.map((effect) => effect.split(' ')[0]).join();
  const all = [...new Set(ops)].join();
  const mayBeEmpty = ops.includes('cancel') || ops.includes('compensate');
  const problems =
    done === all || (mayBeEmpty && done === '') ? [] : [`${all} left the effects ${effects.join()}`];
  for (const { op, result } of answers)
    if (result !== effects.find((effect) => effect.startsWith(op)))
      problems.push(`a ${op} was answered with ${String(result)}, but the effects are ${effects.join()}`);
  return problems;
}
