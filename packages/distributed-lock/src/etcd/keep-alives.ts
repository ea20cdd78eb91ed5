import type { ILeaseKeepAliveResponse, LeaseClient } from 'etcd3';
import { QuorateError, type Runtime } from '@quorate/runtime';
import type { Requests } from './requests.js';
import { cancelStream } from './streams.js';

type Client = Pick<LeaseClient, 'leaseKeepAlive'>;

interface Waiting {
  readonly resolve: (ttlSeconds: number) => void;
  readonly reject: (error: unknown) => void;
}

/** Renews leases over one stream. A stream is tied to one member, so it is replaced when it breaks or is slow. */
export class KeepAlives {
  readonly #client: Client;
  readonly #requests: Requests;
  readonly #runtime: Runtime;
  /** The stream in use, and replaced ones whose answers may still come. */
  readonly #streams = new Set<KeepAliveStream>();
  #current: KeepAliveStream | undefined;
  #isClosed = false;

  constructor(client: Client, requests: Requests, runtime: Runtime) {
    this.#client = client;
    this.#requests = requests;
    this.#runtime = runtime;
  }

  /** Renews a lease; resolves with its length in seconds, or zero when it is gone. */
  keep(lease: string): Promise<number> {
    let used: KeepAliveStream | undefined;
    return this.#requests.hedge(async () => {
      if (this.#isClosed) throw closedError();
      if (used !== undefined && used === this.#current) this.#retire(used);
      used = this.#current ??= this.#open();
      // The last copy of a request has no later one that would replace its stream.
      const stream = used;
      const timer = this.#runtime.setTimer(this.#requests.timeoutMs, () => this.#giveUp(stream));
      return stream.keep(lease).finally(() => timer.cancel());
    });
  }

  close(): void {
    this.#isClosed = true;
    for (const stream of this.#streams) stream.end(closedError());
  }

  #open(): KeepAliveStream {
    const stream = new KeepAliveStream(this.#client, () => {
      this.#streams.delete(stream);
      if (this.#current === stream) this.#current = undefined;
    });
    this.#streams.add(stream);
    return stream;
  }

  #retire(stream: KeepAliveStream): void {
    this.#current = undefined;
    this.#runtime.setTimer(this.#requests.timeoutMs, () => this.#giveUp(stream));
  }

  #giveUp(stream: KeepAliveStream): void {
    stream.end(new Error(`etcd did not answer a keep-alive within ${String(this.#requests.timeoutMs)} ms`));
  }
}

class KeepAliveStream {
  readonly #stream: ReturnType<Client['leaseKeepAlive']>;
  readonly #onEnd: () => void;
  /** The waiting renewals of each lease, in the order in which they were sent. */
  readonly #waiting = new Map<string, Waiting[]>();
  #hasEnded = false;

  constructor(client: Client, onEnd: () => void) {
    this.#stream = client.leaseKeepAlive();
    this.#onEnd = onEnd;
    const end = (error: unknown): void => {
      this.end(error);
    };
    this.#stream.then((stream) => {
      stream.on('data', ({ ID, TTL }: ILeaseKeepAliveResponse) => {
        const waiting = this.#waiting.get(ID);
        waiting?.shift()?.resolve(Number(TTL));
        if (waiting?.length === 0) this.#waiting.delete(ID);
      });
      stream.on('error', end);
      stream.on('end', () => end(new QuorateError('LOCK_BACKEND', 'etcd ended the stream of keep-alives')));
    }, end);
  }

  keep(lease: string): Promise<number> {
    return new Promise((resolve, reject) => {
      this.#waiting.set(lease, [...(this.#waiting.get(lease) ?? []), { resolve, reject }]);
      this.#stream
        .then((stream) => {
          if (!this.#hasEnded) stream.write({ ID: lease });
        })
        .catch(reject);
    });
  }

  end(error: unknown): void {
    if (this.#hasEnded) return;
    this.#hasEnded = true;
    this.#onEnd();
    cancelStream(this.#stream);
    for (const { reject } of [...this.#waiting.values()].flat()) reject(error);
    this.#waiting.clear();
  }
}

function closedError(): QuorateError {
  return new QuorateError('LOCK_BACKEND', 'the stream of keep-alives was closed');
}
