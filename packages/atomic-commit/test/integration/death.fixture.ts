import type { Participant } from '@quorate/atomic-commit';
import type { SqlTransaction } from '@quorate/sql';

export const MOMENTS = [
  'before its vote',
  'after its vote',
  'before its commit',
  'after its commit',
] as const;
export type Moment = (typeof MOMENTS)[number];

/** A participant that calls `kill` at a moment of the protocol. */
export function dying(
  participant: Participant<SqlTransaction>,
  kill: () => unknown,
  moment: Moment | undefined,
): Participant<SqlTransaction> {
  const around = async <T>(what: 'vote' | 'commit', work: () => Promise<T>): Promise<T> => {
    if (moment === `before its ${what}`) await kill();
    const result = await work();
    if (moment === `after its ${what}`) await kill();
    return result;
  };
  return {
    name: participant.name,
    inDoubt: (prefix) => participant.inDoubt(prefix),
    finish: (id, outcome) => participant.finish(id, outcome),
    async begin(id, options) {
      const branch = await participant.begin(id, options);
      return {
        tx: branch.tx,
        hasChanges: () => branch.hasChanges(),
        prepare: () => around('vote', () => branch.prepare()),
        finish: (outcome) =>
          outcome === 'commit' ? around('commit', () => branch.finish(outcome)) : branch.finish(outcome),
        commitAlone: () => branch.commitAlone(),
        leave: () => {
          branch.leave();
        },
      };
    },
  };
}
