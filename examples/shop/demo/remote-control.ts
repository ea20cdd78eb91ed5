// The demo's hand inside a service, over the channel to the parent process: it asks for states, hears events, and causes faults.
import { describeError, subscribeToAllEvents, systemRuntime } from '@quorate/runtime';
import type { Link } from '@quorate/transport';
import { type AdminQuestions, handlers, hooks } from '../src/lib/admin.ts';

/** The argument and the answer of each question. */
export interface Questions extends AdminQuestions {
  freeze: [ms: number, outcome: string];
  cut: [ms: number, untilMs: number];
}

/** A message of a service to the demo: the answer to the question `id`, or an event. */
export interface Report {
  readonly id?: number;
  readonly channel?: readonly [packageName: string, event: string];
  readonly value?: unknown;
  readonly error?: string;
}

const FORWARDED = /:(replicated-log:leader|distributed-lock:(acquired|lost)|transport:peer-(up|down))$/;

if (process.env['SHOP_OFFICE_URL'] !== undefined) hooks.wrapLink = remoteControlled;

/** Begins to obey the demo. Returns a link that loses all frames while it is cut. */
function remoteControlled(link: Link): Link {
  process.on('message', (question: Question) => void reply(question));
  subscribeToAllEvents((channel, value) => {
    if (!FORWARDED.test(channel)) return;
    const [, packageName = '', event = ''] = channel.split(':');
    send({ channel: [packageName, event], value });
  });
  // Blocks the thread like a long garbage collection. Unlike SIGSTOP it ends by itself, even if the demo was killed meanwhile.
  handlers.set('freeze', (ms: number) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms));
  let cutUntilMs = -Infinity;
  handlers.set('cut', (ms: number) => (cutUntilMs = systemRuntime.monotonic() + ms));
  const isCut = (): boolean => systemRuntime.monotonic() < cutUntilMs;
  return {
    self: link.self,
    capabilities: link.capabilities,
    start: (events) =>
      link.start({
        frame(from, session, bytes) {
          if (!isCut()) events.frame(from, session, bytes);
        },
        up: (peer, session) => events.up(peer, session),
        down: (peer, reason) => events.down(peer, reason),
      }),
    send: (to, frame) => (isCut() ? 'queued' : link.send(to, frame)),
    peers: () => link.peers(),
    writable: (to, signal) => link.writable(to, signal),
    close: (drainMs) => link.close(drainMs),
  };
}

interface Question {
  readonly id: number;
  readonly name: string;
  readonly argument: never;
}

async function reply({ id, name, argument }: Question): Promise<void> {
  try {
    const handle = handlers.get(name);
    send(handle === undefined ? { id, error: 'it is starting' } : { id, value: await handle(argument) });
  } catch (error) {
    send({ id, error: describeError(error) });
  }
}

function send(report: Report): void {
  // With a callback, a parent that is gone is no uncaught error.
  process.send?.(report, () => {});
}
