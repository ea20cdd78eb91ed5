import { spawn } from 'node:child_process';
import { which } from './descriptor.js';

/**
 * Debian's policy hook keeps the daemons of the packages from being started on their default ports. The script runs
 * in a session of its own and takes the hook away itself: an interrupted run leaves neither the hook nor a half
 * configured package behind. The lists of packages are refreshed only when it does not go without; their lock is one
 * for which apt-get does not wait. One such script runs at a time.
 *
 * Debian also enables each daemon for the next boot. The script disables the units of the packages that it has added,
 * and leaves those of all other packages as they are.
 */
const SCRIPT = `
set -u
policy=/usr/sbin/policy-rc.d
if [ ! -e "$policy" ]; then
  printf '#!/bin/sh\\nexit 101\\n' > "$policy"
  chmod 755 "$policy"
  trap 'rm -f "$policy"' EXIT
fi
get() {
  output=$(apt-get -q -o DPkg::Lock::Timeout=600 -o Dpkg::Use-Pty=0 "$@" 2>&1) && return
  printf '%s\\n' "$output" | tail -n 30
  return 1
}
# Asks first, and quietly, whether the lists know the packages: a fresh machine has no lists.
add() {
  plan=$(apt-get -qq -s install --no-install-recommends "$@" 2> /dev/null) || return
  get install -y --no-install-recommends "$@"
  status=$?
  # The line of an upgrade has the old version in brackets after the name.
  for package in $(echo "$plan" | sed -n 's/^Inst \\([^ ]*\\) (.*/\\1/p'); do disable_units "$package"; done
  return "$status"
}
disable_units() {
  for file in $(dpkg-query -L "$1" 2> /dev/null | grep -e /init.d/ -e /systemd/system/); do
    name=$(basename "$file")
    case $file in
      /etc/init.d/*) update-rc.d "$name" disable ;;
      */systemd/system/"$name") grep -qs '^\\[Install]' "$file" && systemctl --quiet disable "$name" ;;
    esac
  done
}
add "$@" && exit 0
[ "$REFRESH" = yes ] || exit 1
for attempt in 1 2 3 4 5; do
  get update && break
  sleep "$attempt"
done
# The second command only prints why the packages cannot be had.
add "$@" || get -s install --no-install-recommends "$@"
`;

/** Whether Debian packages can be installed here: by root, on a system that has them. */
export function canInstall(): boolean {
  return process.getuid?.() === 0 && which('apt-get') !== undefined;
}

/** Installs Debian packages, and resolves when that is over. A failure is printed, and is no error. */
export function aptInstall(packages: readonly string[], { refresh = true } = {}): Promise<void> {
  console.error(`[services] installing ${packages.join(', ')} with apt-get, this once ...`);
  return new Promise((resolve) => {
    spawn('flock', ['/var/lib/dpkg', 'sh', '-c', SCRIPT, 'apt-install', ...packages], {
      stdio: ['ignore', 2, 2],
      detached: true,
      env: { ...process.env, DEBIAN_FRONTEND: 'noninteractive', REFRESH: refresh ? 'yes' : 'no' },
    })
      .once('error', (error) => {
        console.error(`[services] ${error.message}`);
        resolve();
      })
      .once('exit', () => {
        resolve();
      });
  });
}
