// One replica of a service, over all its processes.
import { type ChildProcess, fork } from 'node:child_process';
import { until } from '../waiting.js';
import type { Command, Note, Settings } from './topology.js';

const KEPT_OUTPUT = 2_000;

/** What the replicas of a run have reported. */
export interface Reports {
  readonly warnings: Map<string, number>;
  readonly deaths: string[];
}

export class Replica {
  health = 'not started';
  isPlacing = false;
  #child: ChildProcess | undefined;
  #command: Command = { orders: 0 };
  #starts = 0;

  constructor(
    readonly program: string,
    readonly settings: Settings,
    readonly reports: Reports,
  ) {}

  /** Starts a process, and does not wait for it: its servers may be down. */
  start(): void {
    const { warnings, deaths } = this.reports;
    const settings = { ...this.settings, seed: 1_000 * this.settings.seed + this.#starts++ };
    const child = fork(this.program, [JSON.stringify(settings)], {
      execArgv: ['--no-warnings'],
      env: { ...process.env, NODE_OPTIONS: '' },
      stdio: ['ignore', 'ignore', 'pipe', 'ipc'],
    });
    this.#child = child;
    this.health = 'starting';
    let output = '';
    child.stderr?.on('data', (text: Buffer) => (output = (output + text.toString()).slice(-KEPT_OUTPUT)));
    child.on('error', (error) => (output += error.message));
    child.once('message', () => child.send(this.#command));
    child.on('message', (note: Note) => {
      if (note.kind === 'status') [this.health, this.isPlacing] = [note.health, note.isPlacing];
      else {
        const kind = note.message.replaceAll(/[\da-f-]{32,}|\d+/g, '#').slice(0, 240);
        warnings.set(kind, (warnings.get(kind) ?? 0) + 1);
      }
    });
    child.on('close', (code, signal) => {
      const wasAsked = child.killed && (code === 0 || signal === 'SIGKILL' || signal === 'SIGTERM');
      if (!wasAsked) deaths.push(`${settings.service} died (${code ?? signal}):\n${output}`);
      this.#child = undefined;
      this.health = 'gone';
    });
  }

  send(command: Command): void {
    this.#command = command;
    this.#child?.send(command);
  }

  signal(signal: NodeJS.Signals): void {
    this.#child?.kill(signal);
  }

  async end(signal: 'SIGTERM' | 'SIGKILL'): Promise<void> {
    this.signal(signal);
    await until(`a process of ${this.settings.service} has ended`, () => this.#child === undefined);
  }
}
