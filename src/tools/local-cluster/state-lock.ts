/**
 * Mutual exclusion between the commands that change the files of one local cluster.
 *
 * A command creates a lock file named after its process, then lists the directory. It holds the lock if no other lock file belongs to a
 * running process; otherwise it removes its own and tries again. Of two commands, the later one to create its file sees the other's.
 * The file of a crashed command blocks nothing, and no running command shares its name, so it can be removed safely.
 */
import { mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pause, RingraftError, randomBetween, systemClock, systemRandom } from '../../base/index.js';
import { isRunning, type LocalProcess, processOf } from './process-info.js';

/** `lock` guards a change of the files, and `starting` a whole `kvctl up`. */
type LockName = 'lock' | 'starting';

const lockFilePattern = /^(\w+)-(\d+)-(\d*)$/;
const timeoutMs = 30_000;
const maxBackoffMs = 20;
const maxStartBackoffMs = 200;

const lockFileNameOf = (lock: LockName, { pid, startTime = '' }: LocalProcess): string => `${lock}-${pid}-${startTime}`;

/** Returns another running process that has a lock file. Removes the stale lock files that it finds. */
function findLockHolder(directory: string, lock: LockName): LocalProcess | undefined {
  for (const name of readdirSync(directory)) {
    const [, kind, pid, startTime] = lockFilePattern.exec(name) ?? [];
    if (kind !== lock || Number(pid) === process.pid) continue;
    const holder = { pid: Number(pid), startTime: startTime || undefined };
    if (isRunning(holder)) return holder;
    rmSync(join(directory, name), { force: true });
  }
  return undefined;
}

/** Blocks the thread until it has the lock. `work` must be synchronous, and must not take the lock again. */
export function withStateLock<T>(directory: string, work: () => T): T {
  mkdirSync(directory, { recursive: true });
  const path = join(directory, lockFileNameOf('lock', processOf(process.pid)));
  const deadlineMs = performance.now() + timeoutMs;
  for (;;) {
    writeFileSync(path, '');
    let holder: LocalProcess | undefined;
    try {
      holder = findLockHolder(directory, 'lock');
      if (holder === undefined) return work();
    } finally {
      rmSync(path, { force: true });
    }
    if (performance.now() > deadlineMs) {
      throw new RingraftError(
        'BUSY',
        `process ${holder.pid} holds the lock on ${directory}. Try again when it has finished`,
      );
    }
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, randomBetween(systemRandom, 1, maxBackoffMs));
  }
}

/**
 * Runs `start` when no other command is starting the cluster. That command's files and processes would look like the leftovers
 * of a crash, and be replaced. `onWait` is called before each pause, and may throw to give up.
 */
export async function withStartLock<T>(
  directory: string,
  onWait: (holder: LocalProcess) => void,
  start: () => Promise<T>,
): Promise<T> {
  const path = join(directory, lockFileNameOf('starting', processOf(process.pid)));
  mkdirSync(directory, { recursive: true });
  for (;;) {
    writeFileSync(path, '');
    let holder: LocalProcess | undefined;
    try {
      holder = findLockHolder(directory, 'starting');
      if (holder === undefined) return await start();
    } finally {
      rmSync(path, { force: true });
    }
    onWait(holder);
    await pause(systemClock, randomBetween(systemRandom, 1, maxStartBackoffMs));
  }
}
