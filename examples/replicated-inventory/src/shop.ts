import { type ChildProcess, fork } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { type Deferred, deferred, randomId, sleep, systemRuntime } from '@quorate/runtime';
import type { Command, LogTask, Mode, Report, Settings, Status, Stock } from './protocol.js';

interface Service {
  readonly process: ChildProcess;
  readonly exited: Promise<void>;
  address: string;
  status: Status | undefined;
  /** Set while its stock is asked for. */
  counting: Deferred<Stock> | undefined;
}

/** Starts the services, injects faults, and records what they told their customers. */
export class Shop implements AsyncDisposable {
  /** Orders that customers were told are placed, and whether the answer said `degraded`. */
  readonly sold = new Map<string, { readonly degraded: boolean }>();
  readonly takenBack = new Set<string>();
  readonly #services = new Map<string, Service>();
  readonly #cutOff = new Set<string>();
  #selling = true;
  #taskDone = false;
  #failure: Error | undefined;
  readonly #group = { clusterId: randomId(systemRuntime), secret: randomId(systemRuntime) };

  constructor(
    private readonly databases: Readonly<Record<string, string>>,
    private readonly mode: Mode,
    private readonly folder: string,
  ) {}

  get members(): readonly string[] {
    return Object.keys(this.databases);
  }

  status(self: string): Status | 'down' | 'cut off' | undefined {
    if (!this.#services.has(self)) return 'down';
    return this.#cutOff.has(self) ? 'cut off' : this.#services.get(self)?.status;
  }

  /** The service that takes the writes, according to the services that can be reached. */
  primary(): string | undefined {
    return this.members.find((self) => {
      const status = this.status(self);
      return typeof status === 'object' && status.role === 'primary';
    });
  }

  /** Resolves when the service listens and the others know its address. */
  async start(self: string): Promise<void> {
    const child = fork(fileURLToPath(new URL('service.ts', import.meta.url)), { stdio: 'inherit' });
    const listening = deferred<string>();
    const exited = deferred();
    const service: Service = {
      process: child,
      exited: exited.promise,
      address: '',
      status: undefined,
      counting: undefined,
    };
    child.on('exit', (code, signal) => {
      const failure = new Error(`${self} ended by itself with ${signal ?? String(code)}`);
      if (this.#services.get(self) === service) this.#failure ??= failure;
      listening.reject(failure);
      service.counting?.reject(failure);
      exited.resolve();
    });
    // One listener for all reports: several can arrive in one turn, before a promise for the first has settled.
    child.on('message', (report: Report) => {
      if (report.type === 'listening') listening.resolve(report.address);
      else if (report.type === 'sold') this.sold.set(report.order, report);
      else if (report.type === 'taken back') for (const order of report.orders) this.takenBack.add(order);
      else if (report.type === 'status') service.status = report.status;
      else if (report.type === 'task done') this.#taskDone = true;
      else service.counting?.resolve(report.stock);
    });
    const { members, mode, folder } = this;
    send(child, {
      self,
      members,
      mode,
      folder,
      selling: this.#selling,
      databaseUrl: this.databases[self] ?? '',
      ...this.#group,
    });
    service.address = await listening.promise;
    this.#services.set(self, service);
    this.#connect();
  }

  /** Sends SIGKILL: everything that the process had only in memory is lost. */
  async kill(self: string): Promise<void> {
    const service = this.#services.get(self);
    if (service === undefined) return;
    this.#services.delete(self);
    service.process.kill('SIGKILL');
    await service.exited;
    this.#connect();
  }

  /** Ends the connections between a service and the others; it goes on selling, if it can. */
  cutOff(self: string): void {
    this.#cutOff.add(self);
    this.#connect();
  }

  reconnect(self: string): void {
    this.#cutOff.delete(self);
    this.#connect();
  }

  /** Lets a service back up or restore the replicated log. */
  async run(self: string, task: LogTask): Promise<void> {
    const service = this.#services.get(self);
    if (service === undefined) throw new Error(`${self} does not run`);
    this.#taskDone = false;
    send(service.process, { type: task });
    await this.until(task, 200_000, () => this.#taskDone);
  }

  /** Resolves when `holds` does. Rejects after `withinMs`, or when a service ended that nobody killed. */
  async until(what: string, withinMs: number, holds: () => boolean): Promise<void> {
    const dueMs = systemRuntime.monotonic() + withinMs;
    while (!holds()) {
      if (this.#failure !== undefined) throw this.#failure;
      if (systemRuntime.monotonic() > dueMs) throw new Error(`${what}: not within ${String(withinMs)} ms`);
      await sleep(systemRuntime, 50);
    }
  }

  /** Lets the services finish, and returns their stock as soon as it `fits`, or after `withinMs`. */
  async settle(withinMs: number, fits: (copies: readonly Stock[]) => boolean): Promise<readonly Stock[]> {
    this.#selling = false;
    const dueMs = systemRuntime.monotonic() + withinMs;
    for (;;) {
      if (this.#failure !== undefined) throw this.#failure;
      const copies = await this.#count();
      if (fits(copies) || systemRuntime.monotonic() > dueMs) return copies;
      await sleep(systemRuntime, 100);
    }
  }

  /** The stock as each service has it. */
  #count(): Promise<readonly Stock[]> {
    return Promise.all(
      [...this.#services.values()].map((service) => {
        service.counting = deferred();
        send(service.process, { type: 'count' });
        return service.counting.promise;
      }),
    );
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all([...this.#services.keys()].map((self) => this.kill(self)));
  }

  #connect(): void {
    const reachable = [...this.#services].filter(([self]) => !this.#cutOff.has(self));
    const peers = Object.fromEntries(reachable.map(([self, { address }]) => [self, address]));
    for (const [self, { process }] of this.#services) {
      send(process, { type: 'peers', peers: this.#cutOff.has(self) ? {} : peers });
    }
  }
}

/** Sends a command, unless the process has ended: a pipe reports that late, and as an error. */
function send(process: ChildProcess, command: Command | Settings): void {
  process.send(command, () => undefined);
}
