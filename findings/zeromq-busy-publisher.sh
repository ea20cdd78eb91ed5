#!/usr/bin/env bash
# A ZeroMQ publisher never blocks, so a service sends two messages in one turn without awaiting the first.
#
# That works 512 times. The client then postpones one send, however idle the process has been in between, and the next call
# throws EBUSY. It throws at once instead of returning a rejected promise, so `send(...).catch(...)` does not see it. With
# `sendTimeout: 0` no send is postponed.
#
# Packages: zeromq 6.8.0.
#
# Output seen:
#   default: send 514 throws EBUSY
#   sendTimeout 0: 2000 sent
set -euo pipefail

folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
expected=$(sed -n 's/^#   //p' "$0")
cd "$folder"

echo '{ "private": true }' >package.json
npm install --no-audit --no-fund --loglevel=error zeromq@6.8.0 >&2

cat >program.mjs <<'EOF'
import { setTimeout } from 'node:timers/promises';
import { Publisher } from 'zeromq';

for (const [name, options] of [['default', {}], ['sendTimeout 0', { sendTimeout: 0 }]]) {
  const publisher = new Publisher(options);
  await publisher.bind('tcp://127.0.0.1:*');
  let calls = 0;
  try {
    while (calls < 2000) {
      calls++;
      publisher.send('news').catch(() => undefined);
      if (calls % 2 === 0) await setTimeout(1);
    }
    console.log(`${name}: ${calls} sent`);
  } catch (error) {
    console.log(`${name}: send ${calls} throws ${error.code}`);
  }
  await setTimeout(50);
  publisher.close();
}
EOF
seen=$(node program.mjs)
echo "$seen"
if [ "$seen" != "$expected" ]; then
  printf 'The behaviour changed. Seen before:\n%s\n' "$expected" >&2
  exit 1
fi
