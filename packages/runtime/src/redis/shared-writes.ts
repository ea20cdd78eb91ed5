/** The socket of a client. */
export interface RedisStream {
  cork(): void;
  uncork(): void;
}

/** With more commands in a write, the server is idle while the client makes them, and the client while it answers them. */
const MAX_COMMANDS = 16;

/** The number of commands that each stream got in this turn of the event loop. */
const sent = new WeakMap<RedisStream, number>();

/**
 * Lets the commands that a client issues in one turn of the event loop share writes. ioredis makes one write per command.
 * Sharing them gives about twice the rate with 64 locks at once.
 */
export function shareWrites(stream: RedisStream | undefined): void {
  if (stream === undefined) return;
  const count = sent.get(stream) ?? 0;
  if (count === 0) {
    stream.cork();
    process.nextTick(() => {
      sent.delete(stream);
      stream.uncork();
    });
  } else if (count % MAX_COMMANDS === 0) {
    stream.uncork();
    stream.cork();
  }
  sent.set(stream, count + 1);
}
