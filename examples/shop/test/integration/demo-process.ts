import { type ChildProcess, spawn } from 'node:child_process';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { compiled } from '@quorate/testing';
import { onTestFinished } from 'vitest';

export interface Run {
  readonly child: ChildProcess;
  readonly lines: string[];
  /** Resolves with the first line that matches. */
  line(pattern: RegExp): Promise<string>;
  readonly exit: Promise<number | null>;
}

// Long enough for orders to be confirmed in time while services start again on a busy machine.
process.env['SHOP_ORDER_DEADLINE_MS'] = '20000';

const program = await compiled(join(import.meta.dirname, '../../demo/main.ts'));

/** The demo as a process, with its output going to a pipe. */
export function demo(...args: readonly string[]): Run {
  const child = spawn(process.execPath, [program, ...args], { stdio: ['ignore', 'pipe', 'pipe'] });
  onTestFinished(() => void child.kill('SIGKILL'));
  const lines: string[] = [];
  const waiting: { pattern: RegExp; resolve: (line: string) => void }[] = [];
  for (const input of [child.stdout, child.stderr]) {
    createInterface({ input }).on('line', (line) => {
      lines.push(line);
      for (const { pattern, resolve } of waiting) if (pattern.test(line)) resolve(line);
    });
  }
  const exit = new Promise<number | null>((resolve) => child.once('close', resolve));
  return {
    child,
    lines,
    exit,
    line: (pattern) =>
      new Promise((resolve, reject) => {
        const found = lines.find((line) => pattern.test(line));
        if (found !== undefined) resolve(found);
        waiting.push({ pattern, resolve });
        void exit.then(() =>
          reject(new Error(`The demo ended without ${String(pattern)}:\n${lines.join('\n')}`)),
        );
      }),
  };
}
