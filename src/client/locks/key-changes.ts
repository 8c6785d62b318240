/**
 * Watches that tell a lock's client when to read again. They decide nothing, because a watch may report an older state
 * first.
 */
import { isRingraftError, pauseUnlessAborted, resultUnlessAborted } from '../../base/index.js';
import type { ChangePage } from '../api/index.js';
import type { LockDeps } from './deps.js';
import { isTransient } from './lock-wait.js';

/**
 * Keys with the revisions at which they were read. All begin with `prefix`, or with `isExact`, `prefix` is the only
 * key.
 */
export type WatchedLockKeys = {
  readonly prefix: string;
  readonly isExact: boolean;
  readonly revisions: ReadonlyMap<string, number>;
};

/** The pause before the next read after a watch has failed. */
const failurePauseMs = 250;

export const singleWatchedKey = (key: string, revision: number): WatchedLockKeys => ({
  prefix: key,
  isExact: true,
  revisions: new Map([[key, revision]]),
});

/** `reportedKeys` collects the known keys that the watch has reported so far. */
function pageHasChange(page: ChangePage, { revisions }: WatchedLockKeys, reportedKeys: Set<string>): boolean {
  if (page.isReset) reportedKeys.clear();
  for (const { key: bytes, op, revision } of page.changes) {
    const key = bytes.toString();
    const knownRevision = revisions.get(key);
    if (knownRevision === undefined) continue;
    if (op !== 'put' || revision > knownRevision) return true;
    reportedKeys.add(key);
  }
  return page.isCaughtUp && reportedKeys.size < revisions.size;
}

async function watch(
  { bucket, watchChanges, clock }: LockDeps,
  keys: WatchedLockKeys,
  signal: AbortSignal,
): Promise<void> {
  const reportedKeys = new Set<string>();
  try {
    for await (const page of watchChanges(
      { bucket, prefix: Buffer.from(keys.prefix), isExact: keys.isExact },
      signal,
    )) {
      if (pageHasChange(page, keys, reportedKeys)) return;
    }
  } catch (error) {
    if (signal.aborted) return;
    // The bucket may have been replaced, or an outage kept the watch from starting. The next read fails if the bucket is gone.
    if (!isRingraftError(error, 'NOT_FOUND') && !isTransient(error)) throw error;
    await pauseUnlessAborted(clock, failurePauseMs, signal);
  }
}

/** Resolves when one of the keys may have been written or removed. Rejects with the signal's reason. */
export async function waitForChange(
  deps: LockDeps,
  keySets: readonly WatchedLockKeys[],
  signal: AbortSignal,
): Promise<void> {
  signal.throwIfAborted();
  // One controller for each watch: Node warns about a signal with many listeners.
  const watches = keySets.map((keys) => ({ keys, abortController: new AbortController() }));
  const abortWatches = (): void => {
    for (const { abortController } of watches) abortController.abort(signal.reason);
  };
  signal.addEventListener('abort', abortWatches);
  try {
    const changes = watches.map(({ keys, abortController }) => watch(deps, keys, abortController.signal));
    // A watch that is still starting may notice the abort late.
    await resultUnlessAborted(Promise.race(changes), signal);
  } finally {
    signal.removeEventListener('abort', abortWatches);
    abortWatches();
  }
  signal.throwIfAborted();
}
