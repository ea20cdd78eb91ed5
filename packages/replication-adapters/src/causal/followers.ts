import { CLOSE_GRACE_MS, type Loop } from '@quorate/runtime/internal';
import { inBackground } from '../support/background.js';
import type { PeerTrust } from '../history/peer-trust.js';

/** Runs one loop for each other member, whichever they are at the moment. Returns a function that ends all. */
export function followMembers(
  parts: Parameters<typeof inBackground>[0] & { readonly membership: PeerTrust },
  turn: (member: string) => Promise<number>,
): () => Promise<void> {
  const { membership } = parts;
  const loops = new Map<string, Loop>();
  let isStopped = false;
  const update = (): void => {
    const { others } = membership.roster;
    for (const [member, loop] of loops) {
      if (others.includes(member)) continue;
      loops.delete(member);
      void loop.stop(CLOSE_GRACE_MS);
    }
    for (const member of others) {
      if (isStopped || loops.has(member)) continue;
      loops.set(member, inBackground(parts, { what: `following ${member}`, turn: () => turn(member) }));
    }
  };
  update();
  membership.onRoster(update);
  return async () => {
    isStopped = true;
    await Promise.all([...loops.values()].map((loop) => loop.stop(CLOSE_GRACE_MS)));
  };
}
