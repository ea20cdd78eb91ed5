# Steps and lanes for .ci/run, which sets LOGS to an empty folder. Works with the bash 3 of macOS.
#
# A gate that fails ends the whole run at once. After a failed test the run goes on, so that it shows all failures, and ends red.

lanes=()
trap finish EXIT
trap 'exit 1' USR1 INT TERM HUP

# step NAME COMMAND...: prints the command's output when it ends, so that lanes do not mix, and records what it cost.
step() {
  local name=$1 outcome=ok TIMEFORMAT='%0R %0U %0S' cost real user system
  shift
  echo "==> $name: $*"
  cost=$({ time "$@" >"$LOGS/$name.log" 2>&1; } 2>&1) || outcome=FAILED
  read -r real user system <<<"${cost##*$'\n'}"
  cat "$LOGS/$name.log"
  printf '==> %-20s %6s after %4s s, %4s s of CPU\n' "$name" "$outcome" "$real" "$((user + system))" | tee -a "$LOGS/summary"
  [ "$outcome" = ok ]
}

gate() {
  step "$@" && return
  kill -USR1 $$
  exit 1
}

# scripts/vitest-summary.mjs writes the duration of each file, and the failures, to files that begin with TEST_RECORDS.
tests() {
  TEST_RECORDS=$LOGS/$1 step "$@" || touch "$LOGS/red"
}

# repeat_failed NAME COMMAND...: runs the first few files that failed in a step again, each alone. This tells a race from a plain
# fault. The run stays red.
repeat_failed() {
  local name=$1 file count=0
  shift
  [ -e "$LOGS/$name.tsv" ] || return 0
  for file in $(awk '$2 == "failed" && ++count <= 3 { print $3 }' "$LOGS/$name.tsv"); do
    count=$((count + 1))
    echo "$file failed beside the others. Alone:" >>"$LOGS/summary"
    step "$name-alone-$count" "$@" "$file" || true
  done
}

# Runs functions at once, each in a process group of its own.
side_by_side() {
  local lane
  set -m
  for lane in "$@"; do
    "$lane" </dev/null &
    lanes+=($!)
  done
  set +m
  for lane in "${lanes[@]}"; do wait "$lane"; done
  lanes=()
}

# The servers of the tests have supervisors outside of these groups, which stop them as soon as the tests are gone.
stop_lanes() {
  local signal lane
  [ ${#lanes[@]} -gt 0 ] || return 0
  for signal in TERM KILL; do
    for lane in "${lanes[@]}"; do kill -"$signal" -- -"$lane" 2>/dev/null || true; done
    sleep 2
  done
}

# The CPU time of the whole machine. Unlike that of a step, it includes the servers.
machine_seconds() {
  awk '$1 == "cpu" { print int(($2 + $3 + $4 + $7 + $8) / 100) }' /proc/stat 2>/dev/null || true
}
machine_before=$(machine_seconds)

finish() {
  local status=$?
  trap '' USR1
  stop_lanes
  printf '\nSummary, after %s s:\n' "$SECONDS"
  cat "$LOGS/summary" "$LOGS"/*.failures 2>/dev/null || true
  [ -z "$machine_before" ] || echo "The machine used $(($(machine_seconds) - machine_before)) s of CPU, with the servers."
  [ ! -e "$LOGS/red" ] || status=1
  exit "$status"
}
