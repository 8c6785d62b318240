/** Adapts the SDK's options and clients to the leases, locks, elections and semaphores of src/client/locks. */
import { checkedOptions, systemClock, systemRandom } from '../../base/index.js';
import type { ChangePage, WatchClient, WatchedKeyRange } from '../api/index.js';
import type { KeyClient, StoreLifetime } from '../core/index.js';
import { type HoldOptions, type LockDeps, processHolderName } from '../locks/index.js';
import { acceptedOptions, type LeaseOptions, type LockOptions, millisecondsOf } from './options.js';

const defaultTtlMs = 10_000;

export function leaseTtlMsOf(options: LeaseOptions, kinds = acceptedOptions.lease): number {
  checkedOptions(options, kinds);
  return options.ttl === undefined ? defaultTtlMs : millisecondsOf(options.ttl);
}

export const holdOptionsOf = (options: LockOptions, timeoutMs: number): HoldOptions => ({
  ttlMs: leaseTtlMsOf(options, acceptedOptions.lock),
  waitMs: options.wait === undefined ? undefined : millisecondsOf(options.wait),
  timeoutMs,
  signal: options.signal,
  holder: options.holder,
});

async function* watchChanges(
  watcher: WatchClient,
  watchTarget: WatchedKeyRange,
  signal: AbortSignal,
): AsyncGenerator<ChangePage> {
  const reader = watcher.openReader(watchTarget, undefined);
  const close = (): void => reader.close();
  signal.addEventListener('abort', close);
  try {
    while (!signal.aborted) yield await reader.next();
  } finally {
    signal.removeEventListener('abort', close);
    close();
  }
}

export const lockDepsOf = (
  bucket: string,
  keyClient: KeyClient,
  watcher: WatchClient,
  lifetime?: StoreLifetime,
): LockDeps => ({
  lifetime,
  clock: systemClock,
  random: systemRandom,
  bucket,
  defaultHolder: processHolderName(),
  keyClient,
  watchChanges: (watchTarget, signal) => watchChanges(watcher, watchTarget, signal),
});
