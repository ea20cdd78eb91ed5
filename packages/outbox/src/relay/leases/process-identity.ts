import { readFileSync, readlinkSync } from 'node:fs';

/**
 * Names this process among all that may share a database: the boot of the machine, the namespace of process ids, and
 * the id. Undefined where the system does not tell them, which is everywhere except on Linux.
 */
export function processIdentity(): string | undefined {
  const namespace = processNamespace();
  return namespace === undefined ? undefined : `${namespace}/${String(process.pid)}`;
}

/** Whether a process is known to have ended. False for those of other machines and containers, which cannot be seen. */
export function hasEnded(identity: string): boolean {
  const at = identity.lastIndexOf('/');
  const pid = Number(identity.slice(at + 1));
  if (identity.slice(0, at) !== processNamespace() || !Number.isSafeInteger(pid) || pid <= 0) return false;
  try {
    process.kill(pid, 0);
    return false;
  } catch (error) {
    // A process of another user answers EPERM, and lives.
    return (error as NodeJS.ErrnoException).code === 'ESRCH';
  }
}

function processNamespace(): string | undefined {
  try {
    const boot = readFileSync('/proc/sys/kernel/random/boot_id', 'utf8').trim();
    return `${boot} ${readlinkSync('/proc/self/ns/pid')}`;
  } catch {
    return undefined;
  }
}
