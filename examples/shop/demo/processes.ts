import { type ChildProcess, spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import { join } from 'node:path';
import { abortable, eventChannel, integerOption, randomId, sleep, systemRuntime } from '@quorate/runtime';
import { claimPorts, compiled } from '@quorate/testing';
import { type ServiceName, SERVICES } from '../src/lib/names.ts';
import type { Questions, Report } from './remote-control.ts';
import { eachService } from './databases.ts';

const STOP_WITHIN_MS = 20_000;
const READY_WITHIN_MS = 60_000;
/** How long a service stays frozen or cut off: enough for an election and the end of a lease. */
export const FAULT_MS = 6_000;
const KEPT_LINES = 200;
/** Errors of a service name the lines of its sources. */
const NODE_FLAGS = ['--enable-source-maps'];

/** Something happened to a service. */
export interface ServiceEvent {
  readonly service: ServiceName;
  readonly type: 'starting' | 'up' | 'killed' | 'crashed' | 'stopped' | Fault;
  readonly pid: number;
  /** Milliseconds since the process was started; for `up`, the time that the start took. */
  readonly afterMs: number;
  /** The last lines that it printed. */
  readonly log: string;
}

type Fault = 'frozen' | 'cut off';

interface ShopOptions {
  readonly onEvent?: (event: ServiceEvent) => void;
  /** More flags for Node, for tests that want to be inside a service. */
  readonly nodeFlags?: readonly string[];
  /** More variables for every service. */
  readonly env?: NodeJS.ProcessEnv;
}

interface Running {
  readonly emit: (type: ServiceEvent['type']) => void;
  /** Questions that wait for their answers, by id. */
  readonly asked: Map<number | undefined, (report: Report) => void>;
  fault?: Fault | undefined;
  readonly child: ChildProcess;
  readonly startedAt: number;
  readonly ready: Promise<void>;
  readonly exited: Promise<void>;
  /** The reason if its end is wanted. */
  ending: 'killed' | 'stopped' | undefined;
}

/** The addresses of the services; fixed for the life of a shop, so that a restarted one is found again. */
export interface Addresses {
  readonly http: Readonly<Record<ServiceName, string>>;
  readonly nodes: Readonly<Record<ServiceName, string>>;
}

/**
 * The four services as processes. They end with this process, however it ends: each holds a channel to it and
 * stops when that closes.
 */
export class ShopProcesses implements AsyncDisposable {
  readonly #running = new Map<ServiceName, Running>();
  readonly #log: Record<ServiceName, string[]> = eachService(() => []);
  readonly #secret = randomId(systemRuntime);
  readonly #restarts = new Map<ServiceName, Promise<void>>();
  #questions = 0;
  #isStopped = false;
  readonly addresses: Addresses;
  private readonly databases: Readonly<Record<ServiceName, string>>;
  private readonly options: ShopOptions;

  constructor(addresses: Addresses, databases: Readonly<Record<ServiceName, string>>, options: ShopOptions) {
    this.addresses = addresses;
    this.databases = databases;
    this.options = options;
  }

  /** Finds free ports and starts all four. */
  static async start(
    databases: Readonly<Record<ServiceName, string>>,
    options: ShopOptions = {},
  ): Promise<ShopProcesses> {
    const processes = new ShopProcesses(await freeAddresses(), databases, options);
    try {
      await Promise.all(SERVICES.map((service) => processes.start(service)));
    } catch (error) {
      await processes.stop();
      throw error;
    }
    return processes;
  }

  /** Starts a service that is not running and resolves when it can be used. */
  async start(service: ServiceName): Promise<void> {
    const { http, nodes } = this.addresses;
    const program = await compiled(join(import.meta.dirname, 'services', `${service}.ts`));
    if (this.#isStopped) return;
    const { nodeFlags = [], env, onEvent } = this.options;
    const child = spawn(process.execPath, [...NODE_FLAGS, ...nodeFlags, program], {
      env: {
        ...process.env,
        ...env,
        SHOP_DATABASE_URL: this.databases[service],
        SHOP_HTTP_PORT: new URL(http[service]).port,
        SHOP_NODES: SERVICES.map((name) => `${name}=${nodes[name]}`).join(','),
        SHOP_SECRET: this.#secret,
      },
      stdio: ['ignore', 'pipe', 'pipe', 'ipc'],
      serialization: 'advanced',
    });
    const startedAt = systemRuntime.monotonic();
    const emit = (type: ServiceEvent['type']): void => {
      const afterMs = systemRuntime.monotonic() - startedAt;
      onEvent?.({ service, type, pid: child.pid ?? 0, afterMs, log: this.logOf(service) });
    };
    for (const stream of [child.stdout, child.stderr]) {
      if (stream !== null) createInterface({ input: stream }).on('line', (line) => this.#keep(service, line));
    }
    const exited = new Promise<void>((resolve) => {
      child.once('exit', () => {
        if (this.#running.get(service) === running) this.#running.delete(service);
        for (const answer of running.asked.values()) answer({ error: 'it is down' });
        emit(running.ending ?? 'crashed');
        resolve();
      });
    });
    const ready = new Promise<void>((resolve) => {
      child.on('message', (report: Report | 'ready') => {
        if (report === 'ready') resolve();
        // Events are published here again, where the inspector hears them.
        else if (report.channel !== undefined) eventChannel(...report.channel).publish(report.value);
        else running.asked.get(report.id)?.(report);
      });
    });
    const running: Running = { child, startedAt, ready, exited, emit, asked: new Map(), ending: undefined };
    this.#running.set(service, running);
    emit('starting');

    const outcome = await Promise.race([
      ready.then(() => 'ready' as const),
      exited.then(() => 'exited' as const),
      sleep(systemRuntime, READY_WITHIN_MS, { keepAlive: false }).then(() => 'silent' as const),
    ]);
    if (outcome === 'ready') emit('up');
    // A service that is killed while it starts has not failed: the caller that killed it knows.
    else if (outcome === 'silent' || running.ending === undefined) {
      throw new Error(`The ${service} service did not start. It printed:\n${this.logOf(service)}`);
    }
  }

  /** SIGKILL: no goodbye, no cleaning up. Resolves when the process is gone. */
  async kill(service: ServiceName): Promise<void> {
    const running = this.#running.get(service);
    if (running === undefined) return;
    running.ending = 'killed';
    running.child.kill('SIGKILL');
    await running.exited;
  }

  /** Kills a service and starts it again after `downMs`. Joins a restart that is under way. */
  restart(service: ServiceName, downMs: number): Promise<void> {
    const again = async (): Promise<void> => {
      await this.kill(service);
      await sleep(systemRuntime, downMs);
      await this.start(service);
    };
    const restart = this.#restarts.get(service) ?? again().finally(() => this.#restarts.delete(service));
    this.#restarts.set(service, restart);
    return restart;
  }

  /** Freezes a service or cuts it off from the others. Resolves when that is over. */
  async disturb(service: ServiceName, how: 'freeze' | 'cut'): Promise<void> {
    const running = this.#running.get(service);
    if (running === undefined || this.#restarts.has(service) || running.fault !== undefined)
      throw new Error(`it is ${running?.fault ?? 'down'}`);
    running.fault = how === 'freeze' ? 'frozen' : 'cut off';
    running.emit(running.fault);
    await Promise.all([
      this.ask(service, how, FAULT_MS),
      sleep(systemRuntime, FAULT_MS, { keepAlive: false }),
    ]);
    running.fault = undefined;
  }

  faultOf(service: ServiceName): Fault | undefined {
    return this.#running.get(service)?.fault;
  }

  /** Asks a service. Rejects if it is down or dies; one that is frozen answers afterwards. */
  async ask<Name extends keyof Questions>(
    service: ServiceName,
    name: Name,
    argument: Questions[Name][0],
  ): Promise<Questions[Name][1]> {
    const running = this.#running.get(service);
    if (running === undefined) throw new Error('it is down');
    const id = ++this.#questions;
    const { value, error } = await new Promise<Report>((resolve) => {
      running.asked.set(id, resolve);
      // If the channel is closed, the exit answers.
      running.child.send({ id, name, argument }, () => {});
    });
    running.asked.delete(id);
    if (error !== undefined) throw new Error(error);
    return value as Questions[Name][1];
  }

  /** The process of a service, for tests that talk to code that they put inside it. */
  processOf(service: ServiceName): ChildProcess | undefined {
    return this.#running.get(service)?.child;
  }

  /** Resolves when the service's process is gone. */
  async exited(service: ServiceName, signal?: AbortSignal): Promise<void> {
    await abortable(this.#running.get(service)?.exited ?? Promise.resolve(), signal);
  }

  /** The last lines that a service printed. */
  logOf(service: ServiceName, lines = 20): string {
    return this.#log[service].slice(-lines).join('\n') || '(nothing)';
  }

  /** Asks all services to stop, and kills those that do not. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    await Promise.all(
      [...this.#running.values()].map(async (running) => {
        running.ending = 'stopped';
        running.child.kill('SIGTERM');
        const impatience = systemRuntime.setTimer(STOP_WITHIN_MS, () => running.child.kill('SIGKILL'));
        await running.exited;
        impatience.cancel();
      }),
    );
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }

  #keep(service: ServiceName, line: string): void {
    const log = this.#log[service];
    log.push(line);
    if (log.length > KEPT_LINES) log.shift();
  }
}

/** HTTP on 4101 to 4104 and the transport on 4201 to 4204, or on higher ones where another shop runs. `SHOP_PORTS_FROM` replaces 4100. */
export async function freeAddresses(): Promise<Addresses> {
  const from = integerOption('SHOP_PORTS_FROM', Number(process.env['SHOP_PORTS_FROM'] ?? 4_100), {
    min: 1_024,
    max: 9_999,
  });
  const ports = await claimPorts(from, [1, 2, 3, 4, 101, 102, 103, 104]);
  return {
    http: eachService((_, index) => `http://127.0.0.1:${String(ports[index])}`),
    nodes: eachService((_, index) => `127.0.0.1:${String(ports[index + SERVICES.length])}`),
  };
}
