/**
 * Sends the requests that one turn makes to one node as a single message. Each request of its own costs a timer and
 * signals on both nodes.
 *
 * Only for requests that are safe to repeat: whatever a batch does not answer is asked again by itself. So a request that
 * fails and an answer that is too large both end as they would without batches.
 */
import { ByteReader, ByteWriter } from '@quorate/runtime/bytes';
import type { Peers } from '../history/peers.js';
import { ANSWER_MS } from './group.js';

interface Request {
  readonly body: Uint8Array;
  readonly resolve: (answer: Uint8Array | Promise<Uint8Array>) => void;
  readonly reject: (error: unknown) => void;
}

interface Batch {
  readonly requests: Request[];
  bytes: number;
}

const MAX_REQUESTS = 256;
const MAX_BYTES = 256 * 1024;
/** Room for the flag and the length of a request or an answer. */
const FRAME_BYTES = 6;

/** Answers the requests of a channel, single or in batches, and returns the function that sends one. */
export function batchedChannel(
  transport: Peers,
  channel: string,
  handle: (body: Uint8Array) => Promise<Uint8Array>,
): (node: string, body: Uint8Array) => Promise<Uint8Array> {
  const room = Math.min(MAX_BYTES, transport.capabilities.maxPayload / 2);
  const batchChannel = `${channel}-batch`;
  const gathering = new Map<string, Batch>();
  const ask = (node: string, name: string, body: Uint8Array): Promise<Uint8Array> =>
    transport.request(node, name, body, { timeoutMs: ANSWER_MS });

  transport.respond(channel, ({ body }) => handle(body));
  transport.respond(batchChannel, async ({ body }) => {
    const work: Promise<Uint8Array>[] = [];
    for (const from = new ByteReader(body); from.remaining > 0;) work.push(handle(from.bytes()));
    const to = new ByteWriter();
    for (const answer of await Promise.allSettled(work)) {
      if (answer.status === 'rejected' || to.length + answer.value.length + FRAME_BYTES > room) to.u8(0);
      else to.u8(1).bytes(answer.value);
    }
    return to.finish();
  });

  const send = async (node: string, { requests, bytes }: Batch): Promise<void> => {
    let answers: ByteReader | undefined;
    if (requests.length > 1) {
      const to = new ByteWriter(bytes);
      for (const { body } of requests) to.bytes(body);
      answers = new ByteReader(await ask(node, batchChannel, to.finish()));
    }
    for (const { body, resolve } of requests)
      resolve(answers?.u8() === 1 ? answers.bytes() : ask(node, channel, body));
  };

  const begin = (node: string): Batch => {
    const batch: Batch = { requests: [], bytes: 0 };
    gathering.set(node, batch);
    // Writers that were answered together come back together.
    void Promise.resolve()
      .then(() => {
        if (gathering.get(node) === batch) gathering.delete(node);
        return send(node, batch);
      })
      .catch((error: unknown) => {
        for (const { reject } of batch.requests) reject(error);
      });
    return batch;
  };

  return (node, body) =>
    new Promise((resolve, reject) => {
      const open = gathering.get(node);
      const bytes = body.length + FRAME_BYTES;
      const fits = open !== undefined && open.requests.length < MAX_REQUESTS && open.bytes + bytes <= room;
      const batch = fits ? open : begin(node);
      batch.bytes += bytes;
      batch.requests.push({ body, resolve, reject });
    });
}
