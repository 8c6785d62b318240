/**
 * Mutual exclusion between the commands that change the files of one local cluster.
 *
 * A command creates a lock file named after its process, then lists the directory. It holds the lock if no other lock file belongs to a
 * running process; otherwise it removes its own and tries again. Of two commands, the later one to create its file sees the other's.
 * The file of a crashed command blocks nothing, and no running command shares its name, so it can be removed safely.
 */
import { mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { RingraftError, randomBetween, systemRandom } from '../../base/index.js';
import { isRunning, type LocalProcess, processOf } from './process-facts.js';

const lockFile = /^lock-(\d+)-(\d*)$/;
const timeoutMs = 30_000;
const maxBackoffMs = 20;

const nameOf = ({ pid, startTime = '' }: LocalProcess): string => `lock-${pid}-${startTime}`;

/** Returns another running process that has a lock file. Removes the stale lock files that it finds. */
function findRival(directory: string): LocalProcess | undefined {
  for (const name of readdirSync(directory)) {
    const [, pid, startTime] = lockFile.exec(name) ?? [];
    if (pid === undefined || Number(pid) === process.pid) continue;
    const rival = { pid: Number(pid), startTime: startTime || undefined };
    if (isRunning(rival)) return rival;
    rmSync(join(directory, name), { force: true });
  }
  return undefined;
}

/** Blocks the thread until it has the lock. `work` must be synchronous, and must not take the lock again. */
export function withStateLock<T>(directory: string, work: () => T): T {
  mkdirSync(directory, { recursive: true });
  const path = join(directory, nameOf(processOf(process.pid)));
  const deadlineMs = performance.now() + timeoutMs;
  for (;;) {
    writeFileSync(path, '');
    let rival: LocalProcess | undefined;
    try {
      rival = findRival(directory);
      if (rival === undefined) return work();
    } finally {
      rmSync(path, { force: true });
    }
    if (performance.now() > deadlineMs) {
      throw new RingraftError('BUSY', `process ${rival.pid} holds the lock on ${directory}`);
    }
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, randomBetween(systemRandom, 1, maxBackoffMs));
  }
}
