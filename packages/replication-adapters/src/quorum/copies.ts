/**
 * Reads and changes the copy of a key on any member.
 *
 * Each value fits into a message, but several concurrent ones may not. So the receiver of a large set of versions fetches
 * it in parts.
 */
import { hash } from 'node:crypto';
import { identifierOption } from '@quorate/runtime';
import { ByteReader, ByteWriter } from '@quorate/runtime/bytes';
import { decodeVersions, encodeVersions, merged, type Versions } from '../core/versions.js';
import { ReplicationError } from '../errors.js';
import { batchedChannel } from './batches.js';
import { ANSWER_MS, type QuorumParts } from './group.js';

/** Room for the key and the numbers in a message. */
const OVERHEAD_BYTES = 320;
const DIGEST_BYTES = 8;
/** The most parts of one set of versions. */
const MAX_PARTS = 256;
/** Which set a part is of: the node's copy, its copy if that may count in a quorum, or a set that it offers. */
const [ANY_COPY, FILLED_COPY, OFFERED] = [0, 1, 2];

/** The copies of all members, as one node reaches them. */
export class Copies<T> {
  /** Sets that are too large to send, while their receivers fetch them. */
  readonly #offers = new Map<string, Uint8Array>();
  #offered = 0;
  readonly #ask: Readonly<Record<'part' | 'merge' | 'move', ReturnType<typeof batchedChannel>>>;

  constructor(
    private readonly parts: QuorumParts<T>,
    /** Whether this node's copy of a key has every write that the node acknowledged. */
    private readonly isFilled: (key: string) => boolean,
  ) {
    const { transport } = parts;
    const taking = (channel: 'merge' | 'move'): ReturnType<typeof batchedChannel> =>
      batchedChannel(transport, channel, async (body) => {
        const from = new ByteReader(body);
        return this.#take(channel, from.string(), decodeVersions(from.bytes()));
      });
    this.#ask = {
      part: batchedChannel(transport, 'part', (body) => this.#answerPart(new ByteReader(body))),
      merge: taking('merge'),
      move: taking('move'),
    };
    for (const channel of ['merge', 'move'] as const) {
      transport.respond(`${channel}-offered`, async ({ from: sender, body }) => {
        const from = new ByteReader(body);
        return this.#take(channel, from.string(), await this.#fetch(sender, OFFERED, from.string()));
      });
    }
  }

  /** The versions that a node has of a key. Rejects while the node is refilled, unless `evenUnfilled`. */
  async versionsAt(node: string, key: string, { evenUnfilled = false } = {}): Promise<Versions> {
    const { keys, transport } = this.parts;
    if (node === transport.self) {
      if (!evenUnfilled && !this.isFilled(key)) throw unfilled(node);
      return keys.get(key);
    }
    return this.#fetch(node, evenUnfilled ? ANY_COPY : FILLED_COPY, key);
  }

  /** Resolves when a node has merged the versions with its own, and stored them. */
  async storeAt(node: string, key: string, versions: Versions): Promise<void> {
    if (node === this.parts.transport.self) await this.#take('merge', key, versions);
    else await this.#send(node, 'merge', key, versions);
  }

  /** Like `storeAt`, but returns false if the node does not own the key. */
  async moveTo(node: string, key: string, versions: Versions): Promise<boolean> {
    return (await this.#send(node, 'move', key, versions))[0] === 1;
  }

  async #take(channel: 'merge' | 'move', key: string, versions: Versions): Promise<Uint8Array> {
    const { keys, owners, transport } = this.parts;
    identifierOption('key', key);
    // While placements differ, two nodes could otherwise hand a key to each other, and both remove it.
    if (channel === 'move' && !owners(key).includes(transport.self)) return Uint8Array.of(0);
    await keys.update(key, (current) => merged(current, versions));
    return channel === 'move' ? Uint8Array.of(1) : new Uint8Array(0);
  }

  async #send(node: string, channel: 'merge' | 'move', key: string, versions: Versions): Promise<Uint8Array> {
    const { transport } = this.parts;
    const bytes = encodeVersions(versions);
    const question = new ByteWriter().string(key);
    if (bytes.length <= this.#partBytes) return this.#ask[channel](node, question.bytes(bytes).finish());
    const offer = String(++this.#offered);
    const timeoutMs = ANSWER_MS * (1 + Math.ceil(bytes.length / this.#partBytes));
    this.#offers.set(offer, bytes);
    try {
      return await transport.request(node, `${channel}-offered`, question.string(offer).finish(), {
        timeoutMs,
      });
    } finally {
      this.#offers.delete(offer);
    }
  }

  async #fetch(node: string, source: number, name: string): Promise<Versions> {
    let parts: Uint8Array[] = [];
    let [offset, digest] = [0, ''];
    for (let asked = 0; asked < MAX_PARTS; asked++) {
      const question = new ByteWriter().u8(source).string(name).varint(offset).finish();
      const answer = new ByteReader(await this.#ask.part(node, question));
      if (answer.u8() === 0) throw unfilled(node);
      const [total, whole] = [answer.varint(), answer.string()];
      if (offset > 0 && whole !== digest) {
        // The key was written meanwhile.
        [parts, offset] = [[], 0];
        continue;
      }
      digest = whole;
      offset += answer.remaining;
      parts.push(answer.raw(answer.remaining));
      if (offset >= total) return decodeVersions(new Uint8Array(Buffer.concat(parts)));
    }
    throw new ReplicationError(
      'TOO_LARGE',
      `the concurrent values of a key on ${node} did not arrive in ${String(MAX_PARTS)} messages`,
    );
  }

  async #answerPart(question: ByteReader): Promise<Uint8Array> {
    const [source, name, offset] = [question.u8(), question.string(), question.varint()];
    if (source === FILLED_COPY && !this.isFilled(name)) return Uint8Array.of(0);
    const bytes =
      source === OFFERED ? this.#offers.get(name) : encodeVersions(await this.parts.keys.get(name));
    if (bytes === undefined) return Uint8Array.of(0);
    const part = bytes.subarray(offset, offset + this.#partBytes);
    const digest = part.length === bytes.length ? '' : digestOf(bytes);
    return new ByteWriter(part.length + 32).u8(1).varint(bytes.length).string(digest).raw(part).finish();
  }

  get #partBytes(): number {
    const { maxPayload } = this.parts.transport.capabilities;
    return Math.max(maxPayload - OVERHEAD_BYTES, Math.floor(maxPayload / 2));
  }
}

const digestOf = (bytes: Uint8Array): string =>
  hash('sha256', bytes, 'buffer').subarray(0, DIGEST_BYTES).toString('base64url');

function unfilled(node: string): ReplicationError {
  return new ReplicationError('NOT_CAUGHT_UP', `${node} is still copying from the other members`);
}
