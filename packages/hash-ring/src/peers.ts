/** Turns the events of a transport into reports about nodes, with the user's function that describes a peer. */
import type { Runtime, Timer } from '@quorate/runtime';
import type { NodeSpec } from './placement.js';

/** A description can arrive after the connection, such as by gossip. */
const DESCRIBE_AGAIN_MS = 1_000;

/** A source of peers that come and go, such as a transport. It first reports the peers that are present. */
export interface PeerSource {
  /** The name of this node, which the source never reports. Without it, first members stay until they are reported down. */
  readonly self?: string;
  onPeer(listen: (event: { readonly type: 'up' | 'down'; readonly peer: string }) => void): () => void;
}

interface NodeReports {
  up(node: string | NodeSpec): void;
  down(id: string): void;
  /** The function has answered for a peer. `id` is undefined for a peer that holds no keys. */
  described(peer: string, id: string | undefined): void;
  /** Describing a peer again has failed. No caller is there to get the error. */
  failed(peer: string, error: unknown): void;
}

/** Follows a source until the returned function is called. */
export function followPeers(
  runtime: Runtime,
  source: PeerSource,
  describe: (peer: string) => string | NodeSpec | undefined,
  reports: NodeReports,
): () => void {
  /** The id of each connected peer. It is kept, because a peer's description may be gone before its connection is. */
  const connected = new Map<string, string | undefined>();
  let timer: Timer | undefined;

  function connect(peer: string): void {
    const node = describe(peer);
    if (node !== undefined) reports.up(node);
    else timer ??= runtime.setTimer(DESCRIBE_AGAIN_MS, describeAgain);
    connected.set(peer, idOf(node));
    reports.described(peer, idOf(node));
  }

  function disconnect(peer: string): void {
    const known = connected.get(peer);
    connected.delete(peer);
    const id = known ?? idOf(describe(peer));
    // During a deployment, the successor of a peer can already be there under the same id.
    if (id !== undefined && ![...connected.values()].includes(id)) reports.down(id);
    reports.described(peer, id);
  }

  function describeAgain(): void {
    timer = undefined;
    for (const [peer, id] of connected) {
      if (id !== undefined) continue;
      try {
        connect(peer);
      } catch (error) {
        timer ??= runtime.setTimer(DESCRIBE_AGAIN_MS, describeAgain);
        reports.failed(peer, error);
      }
    }
  }

  const stop = source.onPeer(({ type, peer }) => (type === 'up' ? connect(peer) : disconnect(peer)));
  return () => {
    stop();
    timer?.cancel();
    connected.clear();
  };
}

function idOf(node: string | NodeSpec | undefined): string | undefined {
  return typeof node === 'string' ? node : node?.id;
}
