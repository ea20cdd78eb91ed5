// Runs librdkafka's mock cluster inside kcat. It picks its own port, so the port that we were given forwards to it.
import { spawn } from 'node:child_process';
import { connect, createServer } from 'node:net';
import { createInterface } from 'node:readline';
import { pipeline } from 'node:stream';

const [kcat, port] = process.argv.slice(2);
// A producer lives until its input ends, which is when this process does.
const cluster = spawn(kcat, ['-b', 'unused', '-X', 'test.mock.num.brokers=1', '-P', '-t', 'idle']);
cluster.on('exit', (code) => process.exit(code ?? 1));

for await (const line of createInterface(cluster.stderr)) {
  console.error(line);
  const chosen = /replaced with 127\.0\.0\.1:(\d+)/.exec(line)?.[1];
  if (chosen === undefined) continue;
  createServer({ noDelay: true }, (near) => {
    pipeline(
      near,
      connect({ host: '127.0.0.1', port: Number(chosen), noDelay: true }),
      near,
      () => undefined,
    );
  }).listen(Number(port), '127.0.0.1');
}
