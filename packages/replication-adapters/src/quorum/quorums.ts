/** Runs an operation at the owners of a key until enough of them have answered. */
import { asError, sleep } from '@quorate/runtime';
import { ANSWER_MS, type QuorumParts } from './group.js';
import type { Layout, QuorumSet } from './layout.js';

/** The pause before owners that have not connected yet are asked again, in milliseconds. */
const CONNECT_POLL_MS = 50;

/** How many owners of a set must answer. */
export type QuorumSize = (set: QuorumSet) => number;

/**
 * Resolves with the results once each deciding set has given `size` of them; rejects as soon as one no longer can. If
 * the members change meanwhile, the answers count for nothing and `work` runs again. So it does after answers that were
 * late rather than refusals, and while owners have not connected yet, until the signal aborts.
 */
export async function atQuorums<T, R>(
  parts: QuorumParts<T>,
  key: string,
  size: QuorumSize,
  signal: AbortSignal,
  work: (node: string) => Promise<R>,
): Promise<readonly R[]> {
  const { runtime, keepDeletionsMs } = parts;
  const beganMs = runtime.monotonic();
  for (let askedMs = beganMs; ; askedMs = runtime.monotonic()) {
    const { layout } = parts;
    const isConnecting = isConnectingTo(parts, layout.owners(key));
    try {
      const results = await gather(layout, parts.transport.self, key, size, work);
      if (layout === parts.layout) return results;
    } catch (error) {
      const nowMs = runtime.monotonic();
      // A value that is sent after a later deletion was forgotten would come back.
      const mayRepeat = !signal.aborted && nowMs - beganMs < keepDeletionsMs / 2;
      if (layout !== parts.layout || (mayRepeat && nowMs - askedMs > ANSWER_MS / 2)) continue;
      if (!mayRepeat || !isConnecting || !(await pauseToConnect(parts, signal))) throw error;
    }
  }
}

/** Whether this node has yet to meet one of these members since its start. A call waits for that, instead of failing at once. */
export function isConnectingTo<T>(
  { membership, transport }: QuorumParts<T>,
  members: readonly string[],
): boolean {
  return members.some((id) => id !== transport.self && membership.handshakeOf(id) === undefined);
}

/** Gives members a moment to connect. Returns false if the signal aborts first. */
export function pauseToConnect<T>({ runtime }: QuorumParts<T>, signal: AbortSignal): Promise<boolean> {
  return sleep(runtime, CONNECT_POLL_MS, { signal }).then(
    () => true,
    () => false,
  );
}

function gather<R>(
  layout: Layout,
  self: string,
  key: string,
  size: QuorumSize,
  work: (node: string) => Promise<R>,
): Promise<readonly R[]> {
  const owners = layout.owners(key);
  const substitutes = layout.substitutes(key);
  // This node is certainly reachable, and may have the write already.
  const left =
    substitutes.length === 0 || owners.includes(self)
      ? [...substitutes]
      : [...new Set([self, ...substitutes])];
  const attempt = (node: string): Promise<R> =>
    left.length === 0
      ? work(node)
      : work(node).catch((error: unknown) => {
          const substitute = left.shift();
          if (substitute === undefined) throw error;
          return attempt(substitute);
        });
  const tallies = layout.sets.map((set) => {
    const nodes =
      layout.roster.change === undefined ? owners : set.order(key, set.n).filter((id) => owners.includes(id));
    return { nodes, missing: size(set), spare: nodes.length - size(set) };
  });
  return new Promise((resolve, reject) => {
    const results: R[] = [];
    for (const owner of owners) {
      const counted = tallies.filter(({ nodes }) => nodes.includes(owner));
      attempt(owner).then(
        (result) => {
          results.push(result);
          for (const tally of counted) tally.missing--;
          if (tallies.every(({ missing }) => missing <= 0)) resolve([...results]);
        },
        (error: unknown) => {
          for (const tally of counted) if (--tally.spare < 0) reject(asError(error));
        },
      );
    }
    if (tallies.some(({ spare }) => spare < 0)) reject(new Error('too few owners are left'));
  });
}
