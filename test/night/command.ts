// Runs a shell command, and ends every process that it started.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, existsSync, openSync, readdirSync, readFileSync, statSync, writeSync } from 'node:fs';
import { sleep, systemRuntime } from '@quorate/runtime';

const POLL_MS = 500;

export interface CommandOptions {
  /** The file to which the command and its output are appended. */
  readonly log: string;
  /** The time at which the command is stopped, on the monotonic clock. */
  readonly limitMs: number;
  /** The time that a process has to clean up before it is killed. */
  readonly graceMs: number;
  readonly signal: AbortSignal;
}

export interface CommandResult {
  readonly end: 'passed' | 'failed' | 'out of time' | 'interrupted';
  readonly output: string;
}

export async function runCommand(command: string, options: CommandOptions): Promise<CommandResult> {
  const { log, limitMs, graceMs, signal } = options;
  const file = openSync(log, 'a');
  writeSync(file, `\n$ ${command}\n`);
  const outputAt = statSync(log).size;
  const child = spawn(command, { shell: true, detached: true, stdio: ['ignore', file, file] });
  closeSync(file);
  await once(child, 'spawn');

  const tree = new ProcessTree(Number(child.pid));
  const exit = once(child, 'exit').then(([code]) => (code === 0 ? 'passed' : 'failed'));
  let end: CommandResult['end'] | undefined;
  while (end === undefined) {
    tree.refresh();
    if (signal.aborted) end = 'interrupted';
    else if (systemRuntime.monotonic() >= limitMs) end = 'out of time';
    else end = await Promise.race([exit, sleep(systemRuntime, POLL_MS).then(() => undefined)]);
  }
  await tree.end(graceMs);
  await exit;
  return { end, output: readFileSync(log).subarray(outputAt).toString() };
}

interface ProcessStatus {
  readonly pid: number;
  readonly parent: number;
  readonly group: number;
  /** The pid with the time of the start, because the system gives a pid away again. */
  readonly id: string;
}

/**
 * A process group and its descendants. Servers lead groups of their own and can outlive their parents, so the tree remembers each
 * process that it has seen. Without /proc it knows only the group.
 */
class ProcessTree {
  readonly #group: number;
  readonly #seen = new Set<string>();

  constructor(group: number) {
    this.#group = group;
  }

  /** Notes new processes, and returns the pids of all that still run. */
  refresh(): number[] {
    const all = runningProcesses();
    // A set visits what is added to it on the way.
    const ours = new Set(all.filter(({ id, group }) => group === this.#group || this.#seen.has(id)));
    for (const { id, pid } of ours) {
      this.#seen.add(id);
      for (const other of all) if (other.parent === pid) ours.add(other);
    }
    return [...ours].map(({ pid }) => pid);
  }

  /** Asks the group to end. Its supervisors then stop their servers and remove their folders. Kills what is left after that. */
  async end(graceMs: number): Promise<void> {
    this.refresh();
    send(-this.#group, 'SIGTERM');
    await this.#untilGone(graceMs);
    for (const pid of [...this.refresh(), -this.#group]) send(pid, 'SIGKILL');
    await this.#untilGone(graceMs);
  }

  async #untilGone(withinMs: number): Promise<void> {
    const dueMs = systemRuntime.monotonic() + withinMs;
    while (this.refresh().length > 0 && systemRuntime.monotonic() < dueMs) await sleep(systemRuntime, 50);
  }
}

function runningProcesses(): ProcessStatus[] {
  const pids = existsSync('/proc') ? readdirSync('/proc').filter((name) => /^\d+$/.test(name)) : [];
  return pids.flatMap((pid) => {
    try {
      // `pid (name) state parent group …`, where the name may hold anything. See proc_pid_stat(5).
      const stat = readFileSync(`/proc/${pid}/stat`, 'utf8');
      const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
      if (fields[0] === 'Z') return [];
      return {
        pid: Number(pid),
        parent: Number(fields[1]),
        group: Number(fields[2]),
        id: `${pid} ${fields[19] ?? ''}`,
      };
    } catch {
      return [];
    }
  });
}

function send(pid: number, signal: NodeJS.Signals): void {
  try {
    process.kill(pid, signal);
  } catch {
    // It has ended.
  }
}
