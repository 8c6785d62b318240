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
import { isRunning, type LocalProcess, processOf } from './process-facts.js';

/** `lock` guards a change of the files, and `starting` a whole `kvctl up`. */
type LockName = 'lock' | 'starting';

const lockFile = /^(\w+)-(\d+)-(\d*)$/;
const timeoutMs = 30_000;
const maxBackoffMs = 20;
const maxStartBackoffMs = 200;

const nameOf = (lock: LockName, { pid, startTime = '' }: LocalProcess): string => `${lock}-${pid}-${startTime}`;

/** Returns another running process that has a lock file. Removes the stale lock files that it finds. */
function findRival(directory: string, lock: LockName): LocalProcess | undefined {
  for (const name of readdirSync(directory)) {
    const [, kind, pid, startTime] = lockFile.exec(name) ?? [];
    if (kind !== lock || Number(pid) === process.pid) continue;
    const rival = { pid: Number(pid), startTime: startTime || undefined };
    if (isRunning(rival)) return rival;
    rmSync(join(directory, name), { force: true });
  }
  return undefined;
}

/** Blocks the thread until it has the lock. `work` must be synchronous, and must not take the lock again. */
export function withStateLock<T>(directory: string, work: () => T): T {
  mkdirSync(directory, { recursive: true });
  const path = join(directory, nameOf('lock', processOf(process.pid)));
  const deadlineMs = performance.now() + timeoutMs;
  for (;;) {
    writeFileSync(path, '');
    let rival: LocalProcess | undefined;
    try {
      rival = findRival(directory, 'lock');
      if (rival === undefined) return work();
    } finally {
      rmSync(path, { force: true });
    }
    if (performance.now() > deadlineMs) {
      throw new RingraftError(
        'BUSY',
        `process ${rival.pid} holds the lock on ${directory}. Try again when it has finished`,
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
  onWait: (rival: LocalProcess) => void,
  start: () => Promise<T>,
): Promise<T> {
  const path = join(directory, nameOf('starting', processOf(process.pid)));
  mkdirSync(directory, { recursive: true });
  for (;;) {
    writeFileSync(path, '');
    let rival: LocalProcess | undefined;
    try {
      rival = findRival(directory, 'starting');
      if (rival === undefined) return await start();
    } finally {
      rmSync(path, { force: true });
    }
    onWait(rival);
    await pause(systemClock, randomBetween(systemRandom, 1, maxStartBackoffMs));
  }
}
