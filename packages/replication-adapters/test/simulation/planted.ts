import type { ReplicaStore } from '@quorate/replication-adapters';
import { type Transport, TransportError } from '@quorate/transport';
import { surveyAnswer } from '../../src/core/messages.js';

/** A disk that reports writes as stored too early: after a crash, its last entries are gone. */
export function lazyDisk(disk: ReplicaStore): ReplicaStore {
  let isOpen = false;
  return {
    ...bound(disk),
    async load() {
      if (isOpen) return disk.load();
      isOpen = true;
      const { last, ...head } = await disk.load();
      const [third] = (await disk.read((last?.seq ?? 0) - 3, 1_000_000)).slice(0, 1);
      if (last !== undefined && third !== undefined) await disk.truncate(head, last.seq, third.seq);
      return disk.load();
    },
  };
}

/** A store that removes deletions at once, without waiting until every node has seen them. */
export function hastyReaper(disk: ReplicaStore): ReplicaStore {
  return { ...bound(disk), compact: (to, _reap, done) => disk.compact(to, to, { ...done, reap: 0 }) };
}

/** A disk that skips an entry of a page now and then. */
export function forgetfulReader(disk: ReplicaStore): ReplicaStore {
  return {
    ...bound(disk),
    read: async (...call) =>
      (await disk.read(...call)).filter(({ seq }, at, page) => seq % 7 > 0 || at === page.length - 1),
  };
}

/** A candidate that ignores how far the others are. */
export function blindCandidate(transport: Transport): Transport {
  return withRequests(transport, async (to, channel, body, options) => {
    const answer = await transport.request(to, channel, body, options);
    if (!channel.endsWith('/survey')) return answer;
    return surveyAnswer.encode({ ...surveyAnswer.decode(to, answer), last: { epoch: 0, seq: 0 } });
  });
}

/** A node that forgets deletions without asking whether all others have them. Without handshakes, it announces no sweep either. */
export function forgetfulNode(transport: Transport): Transport {
  return withRequests(transport, (to, channel, body, options) => {
    if (channel.endsWith('/hello'))
      return Promise.reject(new TransportError('NO_HANDLER', 'no handshakes', { definite: true }));
    if (channel.endsWith('/forgettable')) return Promise.resolve(new Uint8Array(1_000).fill(1));
    return transport.request(to, channel, body, options).catch((error: unknown) => {
      if (channel.endsWith('/forget')) return new Uint8Array(0);
      throw error;
    });
  });
}

function withRequests(transport: Transport, request: Transport['request']): Transport {
  const blind = Object.create(transport) as Transport;
  blind.request = request;
  for (const method of [
    'send',
    'broadcast',
    'subscribe',
    'respond',
    'onPeer',
    'peers',
    'start',
    'close',
    'writable',
  ] as const) {
    Object.assign(blind, { [method]: (transport[method] as () => unknown).bind(transport) });
  }
  for (const property of ['self', 'runtime', 'capabilities'] as const) {
    Object.defineProperty(blind, property, { value: transport[property] });
  }
  return blind;
}

function bound(disk: ReplicaStore): ReplicaStore {
  return {
    load: () => disk.load(),
    append: (...call) => disk.append(...call),
    truncate: (...call) => disk.truncate(...call),
    get: (key) => disk.get(key),
    at: (seq) => disk.at(seq),
    read: (...call) => disk.read(...call),
    compact: (...call) => disk.compact(...call),
  };
}
