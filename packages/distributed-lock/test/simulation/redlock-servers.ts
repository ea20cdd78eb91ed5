/** Servers of Redlock and their connections in virtual time. `integration/redlock-maintenance.test.ts` runs the real scripts. */
import type { RedisServerClient } from '@quorate/distributed-lock/redis';
import type { Runtime } from '@quorate/runtime';
import { scripts } from '../../src/redis/scripts.js';

type ScriptName = keyof typeof scripts;

interface Vote {
  readonly mode: string;
  readonly sinceMs: number;
  untilMs: number;
}

interface Request {
  readonly run: () => unknown;
  readonly resolve: (reply: unknown) => void;
  readonly reject: (error: unknown) => void;
}

/** A server without persistence, whose clock shows a time of its own. */
export class Server {
  isUp = true;
  /** Called with each script that has run. */
  onRun: (script: ScriptName, owner: string, reply: unknown) => void = () => undefined;
  readonly #runtime: Runtime;
  readonly #offsetMs: number;
  readonly #votes = new Map<string, Map<string, Vote>>();
  readonly #known = new Set<ScriptName>();

  constructor(runtime: Runtime) {
    this.#runtime = runtime;
    this.#offsetMs = Math.floor(1e6 * runtime.random());
  }

  stop(): void {
    this.isUp = false;
    this.#votes.clear();
    this.#known.clear();
  }

  evaluate(script: string, key: string, args: readonly string[]): unknown {
    const names = Object.keys(scripts) as ScriptName[];
    for (const name of names) if (scripts[name].text === script) this.#known.add(name);
    const name = names.find((one) => script === scripts[one].digest || script === scripts[one].text);
    if (name === undefined || !this.#known.has(name)) throw new Error('NOSCRIPT');
    const reply = this.#run(name, key, args);
    this.onRun(name, args[0] ?? '', reply);
    return reply;
  }

  #run(name: ScriptName, key: string, [owner = '', ...args]: readonly string[]): unknown {
    const nowMs = this.#offsetMs + this.#runtime.monotonic();
    const votes = this.#votes.get(key) ?? new Map<string, Vote>();
    this.#votes.set(key, votes);
    for (const [one, { untilMs }] of votes) if (untilMs <= nowMs) votes.delete(one);
    const own = votes.get(owner);
    const take = (leaseMs = '', mode = ''): number => {
      if (own === undefined && [...votes.values()].some((vote) => vote.mode === 'e' || mode === 'e'))
        return 0;
      const vote = own ?? { mode, sinceMs: nowMs, untilMs: 0 };
      vote.untilMs = Math.max(vote.untilMs, nowMs + Number(leaseMs));
      votes.set(owner, vote);
      return 1;
    };
    if (name === 'release') return Number(votes.delete(owner));
    if (name === 'regain') return nowMs > Number(args[2]) ? 0 : take(args[0], args[1]);
    if (name === 'renewVote') return own !== undefined && take(args[0]) === 1 ? own.mode : Math.floor(nowMs);
    if (take(args[1], args[2]) === 1) return 1;
    const [[rival, vote]] = [...votes] as [[string, Vote]];
    return args[0] === '?' ? [vote.mode === 's' ? '' : rival, Math.floor(nowMs - vote.sinceMs)] : 0;
  }
}

/** A client like ioredis: it keeps the order of commands and replies, and sends commands again when their server is back. */
export function connect(
  runtime: Runtime,
  server: Server,
  port: number,
  delayMs: () => number,
): RedisServerClient {
  /** One direction of the connection. */
  const way = (): ((deliver: () => void) => void) => {
    const queue: (() => void)[] = [];
    let lastMs = 0;
    return (deliver) => {
      queue.push(deliver);
      lastMs = Math.max(lastMs, runtime.monotonic() + delayMs());
      runtime.setTimer(lastMs - runtime.monotonic(), () => queue.shift()?.());
    };
  };
  const [out, back] = [way(), way()];
  const arrived: Request[] = [];
  const serve = (): void => {
    if (!server.isUp) {
      runtime.setTimer(20, serve);
      return;
    }
    for (const { run, resolve, reject } of arrived.splice(0)) {
      try {
        const reply = run();
        back(() => resolve(reply));
      } catch (error) {
        back(() => reject(error));
      }
    }
  };
  const send = (script: string, _count: number, key: string, ...args: string[]): Promise<unknown> =>
    new Promise((resolve, reject) => {
      out(() => {
        arrived.push({ run: () => server.evaluate(script, key, args), resolve, reject });
        serve();
      });
    });
  const client = {
    get status() {
      return server.isUp ? 'ready' : 'reconnecting';
    },
    options: { host: 'simulated', port },
    on: () => undefined,
    info: () => Promise.resolve(''),
    eval: send,
    evalsha: send,
  };
  return client;
}
