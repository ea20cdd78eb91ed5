#!/usr/bin/env bash
# A consumer of JetStream dies with three messages, and the next one fetches long after all three have timed out.
#
# One would expect them in the order of the stream. They come in the order in which their times ran out: the dead consumer
# had called working() for the first, so that one comes last. Waiting out ack_wait does not restore the order.
#
# Packages: @nats-io/jetstream and @nats-io/transport-node 3.3.1; the server is Debian 12's nats-server 2.9.10.
#
# Output seen:
#   server 2.9.10
#   without working(): 1 2 3
#   with working() for the first: 2 3 1
set -euo pipefail

folder=$(mktemp -d)
trap 'kill ${server:-} 2>/dev/null; wait; rm -rf "$folder"' EXIT
expected=$(sed -n 's/^#   //p' "$0")
cd "$folder"

echo '{ "private": true }' >package.json
npm install --no-audit --no-fund --loglevel=error @nats-io/jetstream@3.3.1 @nats-io/transport-node@3.3.1 >&2
apt-get download -qq 'nats-server=2.9.10-*' >&2
dpkg-deb --extract nats-server_*.deb server
server/usr/sbin/nats-server --addr 127.0.0.1 --port -1 --jetstream --store_dir data --ports_file_dir . --log log &
server=$!
for _ in $(seq 100); do [ -s "nats-server_$server.ports" ] || sleep 0.1; done

cat >program.mjs <<'EOF'
import { readFileSync } from 'node:fs';
import { setTimeout } from 'node:timers/promises';
import { jetstream } from '@nats-io/jetstream';
import { connect } from '@nats-io/transport-node';

const connection = await connect({ servers: JSON.parse(readFileSync(process.argv[2])).nats });
console.log(`server ${connection.info.version}`);
const client = jetstream(connection);
const manager = await client.jetstreamManager();
await manager.streams.add({ name: 'orders', subjects: ['orders'] });
for (const text of ['a', 'b', 'c']) await client.publish('orders', text);

for (const working of [false, true]) {
  const name = `mailer-${working}`;
  await manager.consumers.add('orders', { durable_name: name, ack_policy: 'explicit', ack_wait: 2e9 });
  const consumer = await client.consumers.get('orders', name);
  const fetchThree = async () => {
    const messages = [];
    for await (const message of await consumer.fetch({ max_messages: 3 })) messages.push(message);
    return messages;
  };
  const [first] = await fetchThree();
  await setTimeout(1_000);
  if (working) first.working();
  await setTimeout(5_000);
  const again = (await fetchThree()).map(({ seq }) => seq).join(' ');
  console.log(`${working ? 'with working() for the first' : 'without working()'}: ${again}`);
}
await connection.close();
EOF

seen=$(node program.mjs "nats-server_$server.ports")
echo "$seen"
if [ "$seen" != "$expected" ]; then
  printf 'The behaviour changed. Seen before:\n%s\n' "$expected" >&2
  exit 1
fi
