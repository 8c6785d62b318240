/** What leases, locks, elections and semaphores need from a client. */
import type { Runtime } from '../../base/index.js';
import type { ChangePage, WatchedKeyRange } from '../api/index.js';
import type { ClusterIdentity, KeyClient, StoreLifetime } from '../core/index.js';

export type LockDeps = Pick<Runtime, 'clock' | 'random'> & {
  readonly keyClient: Pick<KeyClient, 'grant' | 'renew' | 'revoke' | 'lease' | 'put' | 'delete' | 'exists' | 'scan'>;
  /** Absent if the caller itself releases everything before it closes its client. */
  readonly lifetime?: StoreLifetime | undefined;
  readonly bucket: string;
  /** The name of a holder that gives none. Without it, such a holder stays anonymous. */
  readonly defaultHolder?: string | undefined;
  /** Absent if the caller does not pass its leases to a store. */
  readonly clusterIdentity?: ClusterIdentity | undefined;
  /** Yields the current keys, then each change, until the signal is aborted. */
  readonly watchChanges: (watchTarget: WatchedKeyRange, signal: AbortSignal) => AsyncIterable<ChangePage>;
};

export type LeaseDeps = Pick<LockDeps, 'clock' | 'random' | 'keyClient' | 'bucket' | 'clusterIdentity' | 'lifetime'>;

/** Overrides the bucket's defaults: a stale read could give a lock to two clients. */
export const linearizable = { consistency: 'linearizable', available: false } as const;
