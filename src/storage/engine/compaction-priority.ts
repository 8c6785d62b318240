/**
 * Lowers the CPU priority of RocksDB's compaction threads, so that a request does not queue for a core behind a
 * compaction. RocksDB has an option for this, which the binding does not expose.
 *
 * On Linux the nice value belongs to a thread (setpriority(2)), and RocksDB names the threads of its compaction pool
 * `rocksdb:low` and a number (`StartBGThreads` in threadpool_imp.cc). On other systems nothing changes.
 */
import { readdir, readFile } from 'node:fs/promises';
import { constants, getPriority, setPriority } from 'node:os';

/**
 * Such a thread has a third of a normal one's weight. With less, ordinary writers on a saturated machine soon fill level 0,
 * and RocksDB then delays all writes. Flushes keep their priority, because writes wait for them.
 */
const compactionNiceness = 5;

/** Must be called after a database was opened, which starts the threads. */
export async function lowerCompactionPriority(): Promise<void> {
  const priority = Math.min(constants.priority.PRIORITY_LOW, getPriority() + compactionNiceness);
  for (const threadId of await readdir('/proc/self/task').catch(() => [])) {
    try {
      const name = await readFile(`/proc/self/task/${threadId}/comm`, 'latin1');
      if (name.startsWith('rocksdb:low')) setPriority(Number(threadId), priority);
    } catch {
      // The thread has ended, or a sandbox forbids the call. Compactions then keep their priority.
    }
  }
}
