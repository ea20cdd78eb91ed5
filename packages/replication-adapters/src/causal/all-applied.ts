/** Asks all members what they have applied, for a backup of the whole group. Each may have writes that no other has. */
import { VersionVector } from '@quorate/logical-clocks';
import type { Deadline } from '@quorate/runtime';
import type { RequestOptions } from '@quorate/transport';
import type { OpenStore } from '../history/supervisor.js';
import { unconfirmedBackup } from '../support/call.js';

const CHANNEL = 'applied';

/** Answers {@link appliedByAll}. */
export function tellApplied({ transport }: OpenStore, applied: () => VersionVector): void {
  transport.respond(CHANNEL, () => applied().encode());
}

/** Asks one member, which answers from memory. */
export function askApplied(
  transport: OpenStore['transport'],
  id: string,
  options: RequestOptions,
): Promise<Uint8Array> {
  return transport.request(id, CHANNEL, new Uint8Array(0), options);
}

/** Covers every write that the other members had acknowledged before the call. Throws `NOT_CONFIRMED`. */
export async function appliedByAll(
  { transport, membership }: OpenStore,
  limit: Deadline,
): Promise<VersionVector> {
  const { roster } = membership;
  const asked = roster.others.map((id) =>
    askApplied(transport, id, { timeoutMs: limit.remainingMs(), signal: limit.signal }).then(
      (answer) => VersionVector.decode(answer),
      (cause: unknown) => {
        throw unconfirmedBackup(`${id} does not answer`, cause);
      },
    ),
  );
  const all = await Promise.all(asked);
  if (roster !== membership.roster) throw unconfirmedBackup('the members are changing');
  return all.reduce((one, other) => one.merge(other), VersionVector.empty);
}
