// Runs three nodes on this machine until Ctrl+C. They keep their logs in ./data, and get this program's flags, such as --core paxos.
import { fork } from 'node:child_process';
import { join } from 'node:path';
import { integerOption, randomId, systemRuntime } from '@quorate/runtime';

/** Long enough to see the other two nodes work alone. */
const RESTART_SECONDS = 5;

const ids = ['a', 'b', 'c'];
/** The HTTP APIs take three ports from here on, and the links between the nodes the next three. */
const port = integerOption('PORT', Number(process.env['PORT'] ?? 5_101), { min: 1, max: 65_530 });
const nodes = ids.map((id, at) => `${id}=127.0.0.1:${port + ids.length + at}`).join();
const env = { KV_SECRET: randomId(systemRuntime), ...process.env };

const urls = await Promise.all(
  ids.map(async (id, at) => {
    await new Promise<void>((resolve) => start(id, port + at, resolve));
    return `http://127.0.0.1:${port + at}`;
  }),
);
console.log(`The store is ready. Try:\n  KV_NODES=${urls.join()} npm run kv -- put greeting hello`);

/** Starts a node, and starts it again whenever it is killed. */
function start(id: string, http: number, onReady: () => void, isRestart = false): void {
  const flags = ['--id', id, '--data', join('data', id), '--http', String(http), '--nodes', nodes];
  const node = fork(join(import.meta.dirname, 'node.ts'), [...flags, ...process.argv.slice(2)], { env });
  node.once('message', () => {
    if (isRestart) console.log(`Node ${id} is back.`);
    onReady();
  });
  node.once('exit', (code, signal) => {
    // A node that fails has printed why. The others stop with this process.
    if (code) process.exit(code);
    // A node that was asked to stop, such as a retired one, stays stopped.
    if (signal === null) return;
    console.log(`Node ${id} was killed. It starts again in ${RESTART_SECONDS} seconds.`);
    systemRuntime.setTimer(RESTART_SECONDS * 1_000, () => start(id, http, onReady, true), {
      keepAlive: true,
    });
  });
}
