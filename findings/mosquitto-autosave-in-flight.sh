#!/usr/bin/env bash
# Mosquitto is told to save after every change (autosave_on_changes, autosave_interval 1). It confirms five messages of
# QoS 1 for a lasting session, and is killed two seconds later.
#
# One would expect all five after the restart. That holds only if the subscriber was away. Messages that went straight to a
# connected subscriber, which has not acknowledged them, do not count as changes. Any later change saves them too.
#
# Packages: mqtt 5.14.1; the server is Debian 12's mosquitto 2.0.11.
#
# Output seen:
#   subscriber away: 5 of 5
#   subscriber connected: 0 of 5
#   subscriber connected, then an unsubscribe: 5 of 5
set -euo pipefail

folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
expected=$(sed -n 's/^#   //p' "$0")
cd "$folder"

echo '{ "private": true }' >package.json
npm install --no-audit --no-fund --loglevel=error mqtt@5.14.1 >&2
apt-get download -qq 'mosquitto=2.0.11-*' libdlt2 libwebsockets17 libwrap0 >&2
for package in *.deb; do dpkg-deb --extract "$package" server; done

cat >program.mjs <<'EOF'
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { userInfo } from 'node:os';
import { setTimeout } from 'node:timers/promises';
import mqtt from 'mqtt';

const probe = createServer().listen(0);
const { port } = probe.address();
probe.close();
const settings = [`listener ${port} 127.0.0.1`, `user ${userInfo().username}`, 'allow_anonymous true'];
writeFileSync('conf', [...settings, 'persistence true', 'autosave_on_changes true', 'autosave_interval 1', ''].join('\n'));

let server;
process.on('exit', () => server.kill());
const start = () => ((server = spawn('server/usr/sbin/mosquitto', ['-c', 'conf'], { stdio: 'ignore' })), setTimeout(2_000));
const kill = () => (server.kill('SIGKILL'), once(server, 'exit'));
const open = (more) => mqtt.connect({ host: '127.0.0.1', port, protocolVersion: 5, reconnectPeriod: 0, ...more }).on('error', () => {});
const session = { clientId: 'mailer', clean: false, properties: { sessionExpiryInterval: 3_600 } };

for (const kind of ['away', 'connected', 'connected, then an unsubscribe']) {
  rmSync('mosquitto.db', { force: true });
  await start();
  const [subscriber, publisher] = [open(session), open()];
  await subscriber.subscribeAsync('orders', { qos: 1 });
  subscriber.handleMessage = () => {};
  if (kind === 'away') await subscriber.endAsync();
  for (const text of 'abcde') await publisher.publishAsync('orders', text, { qos: 1 });
  if (kind.endsWith('unsubscribe')) await publisher.unsubscribeAsync('unused');
  await setTimeout(2_000);
  await kill();
  await start();
  let found = 0;
  open(session).on('message', () => found++);
  await setTimeout(2_000);
  console.log(`subscriber ${kind}: ${found} of 5`);
  await kill();
}
process.exit();
EOF

seen=$(LD_LIBRARY_PATH=$(echo "$PWD"/server/usr/lib/*-linux-gnu) node program.mjs)
echo "$seen"
if [ "$seen" != "$expected" ]; then
  printf 'The behaviour changed. Seen before:\n%s\n' "$expected" >&2
  exit 1
fi
