#!/usr/bin/env bash
# A forked worker listens for `disconnect` in its first statement, to end with its parent. The parent exits right after the fork.
#
# As CommonJS the worker hears the event. As an ES module on Node 20 the same text does not: the event is emitted while the
# module loads, and only `process.connected` tells. On Node 24 it does, unless it awaits I/O or a timer first.
#
# Packages: nodejs 20.20.2 and 24.16.0 of conda-forge. Needs `micromamba`.
#
# Output seen:
#   v20.20.2 worker.cjs: heard
#   v20.20.2 worker.mjs: missed
#   v20.20.2 awaiting.mjs: missed
#   v24.16.0 worker.cjs: heard
#   v24.16.0 worker.mjs: heard
#   v24.16.0 awaiting.mjs: missed
set -euo pipefail

folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
expected=$(sed -n 's/^#   //p' "$0")
cd "$folder"

tee worker.cjs >worker.mjs <<'EOF'
process.on('disconnect', () => (outcome = 'heard'));
let outcome = 'missed';
setTimeout(() => console.log(`${process.version} ${process.argv[2]}: ${outcome}`), 500);
EOF
echo 'await new Promise((resolve) => setTimeout(resolve, 50));' | cat - worker.mjs >awaiting.mjs
echo 'require("child_process").fork(process.argv[2], [process.argv[2]]); process.exit();' >parent.cjs

seen=$(for version in 20.20.2 24.16.0; do
  micromamba create --quiet --yes --root-prefix "$folder/root" --prefix "$folder/$version" \
    --override-channels --channel conda-forge "nodejs=$version" >&2
  for worker in worker.cjs worker.mjs awaiting.mjs; do "$version/bin/node" parent.cjs "$worker" | cat; done
done)
echo "$seen"
if [ "$seen" != "$expected" ]; then
  printf 'The behaviour changed. Seen before:\n%s\n' "$expected" >&2
  exit 1
fi
