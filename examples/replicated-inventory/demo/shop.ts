import { type ChildProcess, fork } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { type Deferred, deferred, randomId, sleep, systemRuntime } from '@quorate/runtime';
import { compiled } from '@quorate/testing';
import { type LogTask, type Mode, SERVICES, type Status, type Stock } from '../src/stock.ts';
import type { Command, Report, Start, Task } from './protocol.ts';

/** Only ends a demo that hangs: no step depends on it. */
const PATIENCE_MS = 120_000;

interface Service {
  readonly process: ChildProcess;
  readonly exited: Promise<void>;
  address: string;
  /** How many customers were told that their order is placed, or that nothing is left. */
  served: number;
  status: Status | undefined;
  /** Set while its stock is asked for. */
  counting: Deferred<Stock> | undefined;
}

/** Starts the services, injects faults, and records what they told their customers. */
export class Shop implements AsyncDisposable {
  /** Orders that customers were told are placed, and whether the answer said `degraded`. */
  readonly sold = new Map<string, { readonly degraded: boolean }>();
  /** Reservations that must outlast the demo, and those that must have expired by its end. */
  readonly setAside = new Map<string, { readonly degraded: boolean }>();
  readonly abandoned = new Set<string>();
  readonly takenBack = new Set<string>();
  readonly #services = new Map<string, Service>();
  readonly #cutOff = new Set<string>();
  #selling = true;
  /** The members now, and those that began the group. */
  #members = SERVICES.slice(0, 3);
  #founders = this.#members;
  #taskEnd: { readonly failure?: string } | undefined;
  #failure: Error | undefined;
  readonly #group = { clusterId: randomId(systemRuntime), secret: randomId(systemRuntime) };
  private readonly databases: Readonly<Record<string, string>>;
  private readonly mode: Mode;
  private readonly folder: string;

  constructor(databases: Readonly<Record<string, string>>, mode: Mode, folder: string) {
    this.databases = databases;
    this.mode = mode;
    this.folder = folder;
  }

  get members(): readonly string[] {
    return this.#members;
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
    // Compiled once, because services start again and again.
    const program = await compiled(fileURLToPath(new URL('service.ts', import.meta.url)));
    const child = fork(program, { stdio: 'inherit', execArgv: [] });
    const listening = deferred<string>();
    const exited = deferred();
    const service: Service = {
      process: child,
      exited: exited.promise,
      address: '',
      served: 0,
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
      if (report.type === 'sold' || report.type === 'sold out') service.served++;
      if (report.type === 'listening') listening.resolve(report.address);
      else if (report.type === 'sold') this.sold.set(report.order, report);
      else if (report.type === 'set aside') this.setAside.set(report.order, report);
      else if (report.type === 'abandoned') this.abandoned.add(report.order);
      else if (report.type === 'taken back') for (const order of report.orders) this.takenBack.add(order);
      else if (report.type === 'status') service.status = report.status;
      else if (report.type === 'task ended') this.#taskEnd = report;
      else if (report.type === 'counted') service.counting?.resolve(report.stock);
    });
    const { mode, folder } = this;
    send(child, {
      self,
      members: this.#founders,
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

  /** Starts the last service, has it take the place of the one before it, and switches that off. */
  async replace(): Promise<void> {
    const [leaver = '', joiner = ''] = SERVICES.slice(2);
    await this.start(joiner);
    // Only the leader of a log takes the call, and the new service may not be connected yet.
    const dueMs = systemRuntime.monotonic() + PATIENCE_MS;
    for (let attempt = 0; ; attempt++) {
      const failure = await this.#ask(SERVICES[attempt % SERVICES.length] ?? '', 'replace');
      if (failure === undefined) break;
      if (systemRuntime.monotonic() > dueMs) throw new Error(failure);
      await sleep(systemRuntime, 100);
    }
    this.#members = SERVICES.filter((self) => self !== leaver);
    await this.kill(leaver);
  }

  /** Makes the present members the founders of a new group, for their next start. */
  beginAnew(): void {
    this.#founders = this.#members;
  }

  /** Lets a service back up or restore the replicated log. */
  async run(self: string, task: LogTask): Promise<void> {
    const failure = await this.#ask(self, task);
    if (failure !== undefined) throw new Error(failure);
  }

  /** Resolves with the reason why a task failed, if it did. */
  async #ask(self: string, task: Task): Promise<string | undefined> {
    const service = this.#services.get(self);
    if (service === undefined) throw new Error(`${self} does not run`);
    this.#taskEnd = undefined;
    send(service.process, { type: task });
    const end = (): { readonly failure?: string } | undefined => this.#taskEnd;
    await this.until(task, () => end() !== undefined);
    return end()?.failure;
  }

  /** Resolves when these services together have served so many more customers. */
  untilServed(names: readonly string[], more: number): Promise<void> {
    const served = (): number =>
      names.reduce((sum, self) => sum + (this.#services.get(self)?.served ?? 0), 0);
    const goal = served() + more;
    return this.until(`sales at ${names.join(' and ')}`, () => served() >= goal);
  }

  /** Resolves when `holds` does. Rejects if it never does, or when a service ended that nobody killed. */
  async until(what: string, holds: () => boolean): Promise<void> {
    const dueMs = systemRuntime.monotonic() + PATIENCE_MS;
    while (!holds()) {
      if (this.#failure !== undefined) throw this.#failure;
      if (systemRuntime.monotonic() > dueMs) throw new Error(`${what}: not within ${String(PATIENCE_MS)} ms`);
      await sleep(systemRuntime, 50);
    }
  }

  /** Lets the services finish, and returns their stock as soon as it `fits`, or when it never does. */
  async settle(fits: (copies: readonly Stock[]) => boolean): Promise<readonly Stock[]> {
    this.#selling = false;
    const dueMs = systemRuntime.monotonic() + PATIENCE_MS;
    for (;;) {
      if (this.#failure !== undefined) throw this.#failure;
      const copies = await this.#count();
      if (fits(copies) || systemRuntime.monotonic() > dueMs) return copies;
      await sleep(systemRuntime, 250);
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
function send(process: ChildProcess, command: Command | Start): void {
  process.send(command, () => undefined);
}
