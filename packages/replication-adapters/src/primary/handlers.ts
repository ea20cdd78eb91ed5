/** The handlers for the messages and requests of other nodes. core/messages.ts has their formats. */
import { describeError } from '@quorate/runtime';
import {
  announcement,
  changeAnswer,
  changeRequest,
  encodeFailure,
  foundAnswer,
  keyRequest,
  pullAnswer,
  pullRequest,
  surveyAnswer,
  surveyRequest,
} from '../core/messages.js';
import { transactionRequest } from '../core/transactions.js';
import { ReplicationError } from '../errors.js';
import { PageSender } from '../log/page-sender.js';
import type { PrimaryFollower } from './follower.js';
import type { Leadership } from './leadership.js';
import type { NodeParts, NodeState } from './state.js';

/** Subscribes to the one-way messages, each of which carries an epoch. */
export function handleAnnouncements<T>(
  { group, log }: NodeParts<T>,
  state: NodeState,
  follower: PrimaryFollower<T>,
): void {
  const on = (channel: string, handle: (from: string, epoch: number) => void): void => {
    group.transport.subscribe(channel, ({ from, body }) => {
      if (group.members.includes(from)) handle(from, announcement.decode(body));
    });
  };
  on('primary', (from, epoch) => {
    follower.onHeartbeat(from, epoch);
  });
  // A member that promised a later epoch, perhaps to a candidate that failed, cannot follow this one any more.
  on('promised', (from, epoch) => {
    if (epoch > (state.leadership?.epoch ?? epoch))
      state.leadership?.stop(`${from} has promised epoch ${String(epoch)}`);
  });
  on('held-up', (from, epoch) => {
    if (epoch === state.leadership?.epoch) state.leadership.hear(from);
  });
  on('candidate', (_, epoch) => {
    if (epoch === log.epoch) state.heard();
  });
  on('resigned', (from, epoch) => {
    if (state.primary?.id !== from || state.primary.epoch !== epoch) return;
    state.primary = undefined;
    state.heardMs = -Infinity;
    state.changed.notifyAll();
  });
}

/** Answers candidates, which ask for promises and copy the best log. */
export function answerCandidates<T>({ group, log }: NodeParts<T>, state: NodeState): void {
  const { transport } = group;
  const pages = new PageSender(log, group.runtime, group.suspectMs);
  transport.respond('survey', async ({ body }) => {
    const { epoch, leased } = surveyRequest.decode(body);
    const { hasPrimary } = state;
    const granted = epoch > 0 && (leased || !hasPrimary) && (await log.promise(epoch));
    if (granted) {
      state.leadership?.stop('another node was elected');
      state.primary = undefined;
      state.heard();
    }
    const { last, complete, lagging } = log;
    return surveyAnswer.encode({ epoch: log.epoch, granted, hasPrimary, last, complete, lagging });
  });
  transport.respond('copy', async ({ from, body }) => {
    const { epoch, after } = pullRequest.decode(body);
    if (epoch !== log.epoch || log.lagging) return pullAnswer.encode(undefined);
    const range = await pages.read(from, after, transport.capabilities.maxPayload);
    return pullAnswer.encode({ ...range, commit: log.notes.commit });
  });
}

/** Answers replicas, which pull the primary's log and forward their calls to it. */
export function answerReplicas<T>({ group }: NodeParts<T>, state: NodeState, pages: PageSender): void {
  const { transport, self } = group;
  const leading = (): Leadership => {
    if (state.leadership !== undefined) return state.leadership;
    throw new ReplicationError('NO_PRIMARY', `${self} is not the primary`);
  };
  transport.respond('pull', async ({ from, body, signal }) =>
    pullAnswer.encode(await state.leadership?.pull(from, pullRequest.decode(body), pages, signal)),
  );
  for (const [channel, format] of [
    ['write', changeRequest],
    ['transact', transactionRequest],
  ] as const)
    transport.respond(channel, ({ from, body }) => {
      state.forwarders.add(from);
      return Promise.resolve(format.decode(body))
        .then((change) => leading().write(change))
        .then((result) => changeAnswer.encode(result), failureAnswer);
    });
  transport.respond('read', ({ body, signal }) =>
    Promise.resolve(keyRequest.decode(body))
      .then((key) => leading().readNewest(key, signal))
      .then((found) => foundAnswer.encode(found), failureAnswer),
  );
}

function failureAnswer(error: unknown): Uint8Array {
  return encodeFailure(
    error instanceof ReplicationError
      ? error
      : new ReplicationError('UNKNOWN_OUTCOME', `the primary failed: ${describeError(error)}`),
  );
}
