import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { QuorateError, sleep, systemRuntime } from '@quorate/runtime';
import { settleWithin } from '@quorate/runtime/internal';
import { recordServer } from './bench/figures.js';
import type { Plan, ServiceDescriptor } from './descriptor.js';
import { freePorts } from './ports.js';
import type { Source } from './source.js';
import { type Account, type SupervisedProcess, Supervisor } from './supervised.js';
import { fromTemplate } from './templates.js';

/** Only for a server that hangs: one that exits fails at once, and on a busy machine RabbitMQ needs more than a minute. */
const START_TIMEOUT_MS = 240_000;
const STOP_GRACE_MS = 10_000;
/** MySQL takes ten seconds to shut down while its log has a reader, and a kill would be a crash. */
const SHUTDOWN_GRACE_MS = 30_000;
/** How long clients that were just ended may take to be gone. */
const DRAIN_MS = 1_000;
const PROBE_INTERVAL_MS = 20;
/** A free port can be taken by somebody else before the server listens on it. */
const START_ATTEMPTS = 3;
/** The account that has no rights anywhere; PostgreSQL and MariaDB refuse to run as root. */
const NOBODY: Account = { uid: 65_534, gid: 65_534 };

/** The differences between a private instance and the shared one. */
export interface InstanceOptions {
  /** Settings of the server by name, such as `{ max_connections: '5' }`. */
  readonly settings?: Readonly<Record<string, string>>;
  /** PostgreSQL and MySQL servers of one test run or process that give the same name here start from copies of one data folder, which saves seconds. */
  readonly template?: string;
}

/** A server that was started for the caller alone, who may stop, kill, pause and restart it. */
export interface Instance extends AsyncDisposable {
  readonly url: string;
  readonly port: number;
  /** The source of the program, such as `local binary`. */
  readonly origin: string;
  readonly version: string;
  /** How long the first start took, in milliseconds, from an empty folder to the first answer. */
  readonly startedInMs: number;
  /** The process; of a container, the `docker` command that holds it. A restart gives a new one. */
  readonly pid: number;
  /** False after it was killed, and if it has ended by itself. */
  readonly isRunning: boolean;
  /** The last lines that the server printed. */
  log(): Promise<string>;
  /** Ends the server and removes its data. */
  stop(): Promise<void>;
  /** Ends the server and all its processes with SIGKILL, as a power failure would. Its data stays. */
  kill(): Promise<void>;
  /** Asks the server to end, as an operator does, and kills it if that takes more than ten seconds. Its data stays. */
  shutDown(): Promise<void>;
  /** Freezes the server and all its processes with SIGSTOP: connections stay open and nobody answers. */
  pause(): Promise<void>;
  /** Undoes {@link Instance.pause}. */
  resume(): Promise<void>;
  /** Starts the server again on its port and its data, after ending it when it runs. */
  restart(): Promise<void>;
  /** Replaces the settings and sends SIGHUP, on which NATS and Mosquitto read them again. Does not wait for that. */
  reload(options: InstanceOptions): Promise<void>;
}

/** The part of a descriptor that a private instance needs. */
export type Startable = Pick<ServiceDescriptor, 'ports' | 'unprivileged' | 'plan' | 'url' | 'probe'> & {
  readonly name: string;
};

/** Starts a private instance and waits until it answers. */
export async function startInstance(
  descriptor: Startable,
  source: Source,
  options: InstanceOptions = {},
): Promise<Instance> {
  const started = systemRuntime.monotonic();
  for (let attempt = 1; ; attempt++) {
    const instance = await PrivateInstance.create(descriptor, source, options);
    try {
      await instance.start();
      instance.startedInMs = Math.round(systemRuntime.monotonic() - started);
      recordServer(descriptor.name, instance.version);
      return instance;
    } catch (error) {
      await instance.stop();
      if (attempt < START_ATTEMPTS && /address already in use|bind on TCP|EADDRINUSE/i.test(String(error)))
        continue;
      throw error;
    }
  }
}

class PrivateInstance implements Instance {
  readonly origin: string;
  readonly url: string;
  startedInMs = 0;
  version = 'unknown';
  #process: SupervisedProcess | undefined;
  #stopped = false;
  /** Writes the server's files for these settings. A container has none. */
  #configure: ((settings: Readonly<Record<string, string>>) => Promise<Plan>) | undefined;

  private constructor(
    private readonly descriptor: Startable,
    source: Source,
    private readonly plan: Plan & Pick<Instance, 'port'>,
    private readonly folder: string,
    private readonly account: Account | undefined,
    private readonly container: Container | undefined,
  ) {
    this.origin = source.origin;
    this.url = descriptor.url(plan.port);
  }

  static async create(
    descriptor: Startable,
    source: Source,
    { settings = {}, template }: InstanceOptions,
  ): Promise<PrivateInstance> {
    const supervisor = Supervisor.shared();
    const account = descriptor.unprivileged === true && process.getuid?.() === 0 ? NOBODY : undefined;
    const folder = await supervisor.folder(`quorate-${descriptor.name}-`, account);
    const ports = (await freePorts(descriptor.ports ?? 1)) as [number, ...number[]];
    if (source.kind === 'container') {
      const container = new Container(folder, descriptor.name, ports[0], settings);
      return new PrivateInstance(descriptor, source, container.plan, folder, undefined, container);
    }
    const configure = async (settings: Readonly<Record<string, string>>): Promise<Plan> => {
      const plan = descriptor.plan({ program: source.program, folder, ports, settings });
      for (const [name, text] of Object.entries(plan.files ?? {})) await writeFile(join(folder, name), text);
      return plan;
    };
    const plan = { ...(await configure(settings)), port: ports[0] };
    const initialise = async (): Promise<void> => {
      for (const command of plan.initialise ?? []) await supervisor.run(command, account);
    };
    if (template === undefined || plan.initialise === undefined) await initialise();
    else await fromTemplate(`${source.program} ${template}`, folder, account, initialise);
    const instance = new PrivateInstance(descriptor, source, plan, folder, account, undefined);
    instance.#configure = configure;
    return instance;
  }

  get port(): number {
    return this.plan.port;
  }

  get pid(): number {
    return this.#running().pid;
  }

  get isRunning(): boolean {
    return this.#process !== undefined;
  }

  async start(): Promise<void> {
    const server = await Supervisor.shared().start(
      {
        ...this.plan.run,
        log: join(this.folder, 'server.log'),
        stopSignal: this.plan.stopSignal ?? 'SIGTERM',
        cleanup: this.plan.cleanup,
      },
      this.account,
    );
    this.#process = server;
    void server.exited.then(() => {
      if (this.#process === server) this.#process = undefined;
    });
    const due = systemRuntime.monotonic() + START_TIMEOUT_MS;
    for (;;) {
      try {
        this.version = await this.descriptor.probe(this.url);
        return;
      } catch (error) {
        if (this.#process !== server || systemRuntime.monotonic() > due) {
          const log = await this.log();
          throw new QuorateError(
            'SERVICE_START_FAILED',
            `${this.descriptor.name} (${this.origin}) did not start; it printed:\n${log || '(nothing)'}`,
            { cause: error },
          );
        }
      }
      await sleep(systemRuntime, PROBE_INTERVAL_MS);
    }
  }

  async log(): Promise<string> {
    const text = await readFile(join(this.folder, 'server.log'), 'utf8').catch(() => '');
    return text.split('\n').slice(-30).join('\n').trim();
  }

  async stop(): Promise<void> {
    if (this.#stopped) return;
    this.#stopped = true;
    await this.#drain();
    await this.#process?.stop(STOP_GRACE_MS);
    await Supervisor.shared().remove(this.folder);
  }

  async kill(): Promise<void> {
    await this.container?.control('kill');
    const server = this.#running();
    if (this.container === undefined) await server.signal('SIGKILL');
    await server.exited;
  }

  async shutDown(): Promise<void> {
    await this.#running().stop(SHUTDOWN_GRACE_MS);
  }

  async pause(): Promise<void> {
    await (this.container?.control('pause') ?? this.#running().signal('SIGSTOP'));
  }

  async resume(): Promise<void> {
    await (this.container?.control('unpause') ?? this.#running().signal('SIGCONT'));
  }

  async restart(): Promise<void> {
    if (this.#stopped) throw new QuorateError('SERVICE_STOPPED', `this ${this.descriptor.name} was stopped`);
    await this.#process?.stop(STOP_GRACE_MS);
    await this.start();
  }

  async reload({ settings = {} }: InstanceOptions): Promise<void> {
    await this.#configure?.(settings);
    process.kill(this.pid, 'SIGHUP');
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }

  async #drain(): Promise<void> {
    const [server, signal] = [this.#process, this.plan.drainSignal];
    if (server === undefined || signal === undefined) return;
    try {
      process.kill(server.pid, signal);
    } catch {
      // It ended in the meantime.
    }
    await settleWithin(systemRuntime, DRAIN_MS, server.exited);
  }

  #running(): SupervisedProcess {
    if (this.#process === undefined) {
      throw new QuorateError('SERVICE_STOPPED', `this ${this.descriptor.name} is not running`);
    }
    return this.#process;
  }
}

/** One service of compose.yaml as a compose project of its own. */
class Container {
  readonly plan: Plan & Pick<Instance, 'port'>;
  readonly #compose: (...args: string[]) => { command: string; args: string[]; env: Record<string, string> };

  constructor(folder: string, service: string, port: number, settings: Readonly<Record<string, string>>) {
    const project = folder.slice(folder.lastIndexOf('/') + 1).toLowerCase();
    const file = join(import.meta.dirname, '..', 'compose.yaml');
    this.#compose = (...args) => ({
      command: 'docker',
      args: ['compose', '-p', project, '-f', file, ...args],
      env: { QUORATE_PORT: String(port), QUORATE_PREPARED: settings['max_prepared_transactions'] ?? '0' },
    });
    this.plan = {
      port,
      run: this.#compose('up', '--no-log-prefix', '--abort-on-container-exit', service),
      cleanup: this.#compose('down', '-v', '-t', '1'),
    };
  }

  async control(verb: 'kill' | 'pause' | 'unpause'): Promise<void> {
    await Supervisor.shared().run(this.#compose(verb));
  }
}
