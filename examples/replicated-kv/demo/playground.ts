/*
 * Runs three nodes and shows live which one leads. Keys kill nodes and start them again.
 */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { leaderOf } from '../src/cluster/http.ts';
import { Cluster } from './processes.ts';
import { watchLeader } from '../src/cluster/view.ts';
import { CORE_NAMES, isCoreName } from '../src/node/cores.ts';

const { core, data } = parseArgs({
  options: { core: { type: 'string', default: 'raft' }, data: { type: 'string' } },
}).values;
if (!isCoreName(core)) {
  console.error(`--core is one of ${CORE_NAMES.join(', ')}, not ${core}`);
  process.exit(2);
}

const stop = new AbortController();
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => stop.abort());
process.stdout.on('error', () => stop.abort());

const directory = data ?? (await mkdtemp(join(tmpdir(), 'replicated-kv-')));
const cluster = await Cluster.start(directory, { core });
console.log(`Three nodes: ${[...cluster.urls].map(([id, url]) => `${id} ${url}`).join(', ')}`);
console.log(
  `KV_NODES=${[...cluster.urls.values()].join()} npm run kv -w @quorate/example-replicated-kv -- put greeting hello\n`,
);

const { stdin } = process;
if (stdin.isTTY) {
  stdin.setRawMode(true);
  stdin.on('data', (bytes: Buffer) => {
    for (const key of bytes.toString()) press(key);
  });
}
await watchLeader(
  cluster.urls,
  process.stdout,
  stop.signal,
  'a, b, c: kill or start that node   l: kill the leader   q: quit',
);
stdin.pause();
await cluster.stop();
if (data === undefined) await rm(directory, { recursive: true, force: true });

function press(key: string): void {
  if (key === 'q' || key === '\u0003') {
    stop.abort();
  } else if (key === 'l') {
    void leaderOf(cluster.urls).then((id) => (id === undefined ? undefined : cluster.kill(id)));
  } else if (cluster.urls.has(key)) {
    // The output of a node that did not start is shown; the others go on.
    (cluster.isUp(key) ? cluster.kill(key) : cluster.up(key)).catch(console.error);
  }
}
