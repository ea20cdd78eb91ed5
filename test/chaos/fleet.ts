// The replicas' processes, and all that they report.
import { type ChildProcess, fork } from 'node:child_process';
import { systemRuntime } from '@quorate/runtime';
import type { Command, Fact, Note, Role, Settings } from './bank/protocol.js';
import { until } from './waiting.js';

export const ROLES: readonly Role[] = ['web', 'worker', 'both'];

const KEPT_OUTPUT = 2_000;

export interface Replica {
  readonly name: string;
  readonly child: ChildProcess;
  state: 'starting' | 'running' | 'closing' | 'killed' | 'gone';
  isResting: boolean;
  health: string;
}

interface FleetOptions extends Pick<Settings, 'database' | 'seed' | 'orders'> {
  readonly urlOf: (role: Role) => string;
}

export class Fleet implements AsyncDisposable {
  readonly facts: (Fact & { readonly replica?: string })[] = [];
  /** The times at which each kind of warning came, on the monotonic clock. */
  readonly warnings = new Map<string, number[]>();
  /** Processes that ended without being told to, or with an error. */
  readonly deaths: string[] = [];
  readonly #current = new Map<Role, Replica>();
  readonly #all: Replica[] = [];
  readonly #options: FleetOptions;

  constructor(options: FleetOptions) {
    this.#options = options;
  }

  of(role: Role): Replica {
    const replica = this.#current.get(role);
    if (replica === undefined) throw new Error(`no replica has the role ${role}`);
    return replica;
  }

  /** Starts a process, which takes over the role, and waits until it is ready. */
  async start(role: Role, program: string, how: Pick<Settings, 'retriesStart'>): Promise<void> {
    const { database, seed, orders, urlOf } = this.#options;
    const number = this.#all.length + 1;
    const name = `${role}-${number}`;
    const settings: Settings = {
      name,
      role,
      database,
      orders,
      url: urlOf(role),
      seed: seed * 1_000 + number,
      ...how,
    };
    const child = fork(program, [JSON.stringify(settings)], {
      execArgv: ['--no-warnings'],
      env: { ...process.env, NODE_OPTIONS: '' },
      stdio: ['ignore', 'ignore', 'pipe', 'ipc'],
    });
    const replica: Replica = { name, child, state: 'starting', isResting: false, health: 'unknown' };
    this.#all.push(replica);
    this.#current.set(role, replica);

    let output = '';
    child.stderr?.on('data', (text: Buffer) => (output = (output + text.toString()).slice(-KEPT_OUTPUT)));
    child.on('message', (note: Note) => this.#receive(replica, note));
    child.on('error', (error) => (output += error.message));
    child.on('close', (code, signal) => {
      const wasAsked = replica.state === 'killed' || (replica.state === 'closing' && code === 0);
      if (!wasAsked) this.deaths.push(`${name} died while ${replica.state} (${code ?? signal}):\n${output}`);
      replica.state = 'gone';
    });
    await this.until(`${name} is ready`, () => replica.state !== 'starting');
  }

  send(replica: Replica, command: Command): void {
    replica.child.send(command);
  }

  /** Asks a replica to close, as a deployment does. Its process must then end by itself. */
  close(replica: Replica): Promise<void> {
    return this.#end(replica, 'closing', 'SIGTERM');
  }

  kill(replica: Replica): Promise<void> {
    return this.#end(replica, 'killed', 'SIGKILL');
  }

  /** Waits for a condition, but no longer once a process has died. */
  until(what: string, holds: () => boolean): Promise<void> {
    return until(what, () => {
      if (this.deaths.length > 0) throw new Error(`a process died before ${what}`);
      return holds();
    });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const replica of this.#all.filter(({ state }) => state !== 'gone')) {
      replica.state = 'killed';
      replica.child.kill('SIGKILL');
    }
    await until('all replicas are gone', () => this.#all.every(({ state }) => state === 'gone'));
  }

  async #end(replica: Replica, state: Replica['state'], signal: NodeJS.Signals): Promise<void> {
    if (replica.state === 'gone') return;
    replica.state = state;
    replica.child.kill(signal);
    await this.until(`${replica.name} has ended`, () => replica.state === 'gone');
  }

  #receive(replica: Replica, note: Note): void {
    switch (note.kind) {
      case 'ready':
        if (replica.state === 'starting') replica.state = 'running';
        break;
      case 'dying':
        replica.state = 'killed';
        break;
      case 'resting':
        replica.isResting = true;
        break;
      case 'health':
        replica.health = note.text;
        break;
      case 'fact':
        this.facts.push({ ...note, replica: replica.name });
        break;
      case 'warning': {
        const kind = note.message.replaceAll(/[\da-f-]{32,}|\d+/g, '#').slice(0, 240);
        this.warnings.set(kind, [...(this.warnings.get(kind) ?? []), systemRuntime.monotonic()]);
      }
    }
  }
}
