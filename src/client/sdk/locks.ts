/** Adapts the SDK's options and clients to the leases, locks, elections and semaphores of src/client/locks. */
import { checkedOptions, systemClock, systemRandom } from '../../base/index.js';
import type { ChangePage, Watched, Watcher } from '../api/index.js';
import type { KeyClient, Lifetime } from '../core/index.js';
import type { HoldOptions, LockParts } from '../locks/index.js';
import { known, type LeaseOptions, type LockOptions, millisecondsOf } from './options.js';

const defaultTtlMs = 10_000;

export function ttlOf(options: LeaseOptions, kinds = known.lease): number {
  checkedOptions(options, kinds);
  return options.ttl === undefined ? defaultTtlMs : millisecondsOf(options.ttl);
}

export const holdOptionsOf = (options: LockOptions): HoldOptions => ({
  ttlMs: ttlOf(options, known.lock),
  waitMs: options.wait === undefined ? undefined : millisecondsOf(options.wait),
  signal: options.signal,
});

async function* changesOf(watcher: Watcher, watched: Watched, signal: AbortSignal): AsyncGenerator<ChangePage> {
  const reader = watcher.read(watched, undefined);
  const close = (): void => reader.close();
  signal.addEventListener('abort', close);
  try {
    while (!signal.aborted) yield await reader.next();
  } finally {
    signal.removeEventListener('abort', close);
    close();
  }
}

export const lockPartsOf = (bucket: string, keys: KeyClient, watcher: Watcher, lifetime?: Lifetime): LockParts => ({
  lifetime,
  clock: systemClock,
  random: systemRandom,
  bucket,
  keys,
  changes: (watched, signal) => changesOf(watcher, watched, signal),
});
