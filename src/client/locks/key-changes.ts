/**
 * Watches that tell a lock's client when to read again. They decide nothing, because a watch may report an older state
 * first.
 */
import { isRingraftError, pauseUnlessAborted } from '../../base/index.js';
import type { ChangePage } from '../api/index.js';
import type { LockParts } from './parts.js';
import { isTransient } from './wait.js';

/**
 * Keys with the revisions at which they were read. All begin with `prefix`, or with `isExact`, `prefix` is the only
 * key.
 */
export type KnownKeys = {
  readonly prefix: string;
  readonly isExact: boolean;
  readonly revisions: ReadonlyMap<string, number>;
};

/** The pause before the next read after a watch has failed. */
const failurePauseMs = 250;

export const oneKey = (key: string, revision: number): KnownKeys => ({
  prefix: key,
  isExact: true,
  revisions: new Map([[key, revision]]),
});

/** `present` collects the known keys that the watch has reported so far. */
function showsChange(page: ChangePage, { revisions }: KnownKeys, present: Set<string>): boolean {
  if (page.isReset) present.clear();
  for (const { key: bytes, op, revision } of page.changes) {
    const key = bytes.toString();
    const known = revisions.get(key);
    if (known === undefined) continue;
    if (op !== 'put' || revision > known) return true;
    present.add(key);
  }
  return page.isCaughtUp && present.size < revisions.size;
}

async function watch({ bucket, changes, clock }: LockParts, keys: KnownKeys, signal: AbortSignal): Promise<void> {
  const present = new Set<string>();
  try {
    for await (const page of changes({ bucket, prefix: Buffer.from(keys.prefix), isExact: keys.isExact }, signal)) {
      if (showsChange(page, keys, present)) return;
    }
  } catch (error) {
    if (signal.aborted) return;
    // The bucket may have been replaced, or an outage kept the watch from starting. The next read fails if the bucket is gone.
    if (!isRingraftError(error, 'NOT_FOUND') && !isTransient(error)) throw error;
    await pauseUnlessAborted(clock, failurePauseMs, signal);
  }
}

/** Resolves when one of the keys may have been written or removed. Rejects with the signal's reason. */
export async function untilChanged(parts: LockParts, all: readonly KnownKeys[], signal: AbortSignal): Promise<void> {
  signal.throwIfAborted();
  // One controller for each watch: Node warns about a signal with many listeners.
  const watches = all.map((keys) => ({ keys, control: new AbortController() }));
  const end = (): void => {
    for (const { control } of watches) control.abort(signal.reason);
  };
  signal.addEventListener('abort', end);
  try {
    await Promise.race(watches.map(({ keys, control }) => watch(parts, keys, control.signal)));
  } finally {
    signal.removeEventListener('abort', end);
    end();
  }
  signal.throwIfAborted();
}
