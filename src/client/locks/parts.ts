/** What leases, locks, elections and semaphores need from a client. */
import type { Clock, Random } from '../../base/index.js';
import type { ChangePage, Watched } from '../api/index.js';
import type { KeyClient, Lifetime } from '../core/index.js';

export type LockParts = {
  readonly clock: Clock;
  readonly random: Random;
  readonly keys: Pick<KeyClient, 'grant' | 'renew' | 'revoke' | 'lease' | 'put' | 'delete' | 'exists' | 'scan'>;
  /** Absent if the caller itself releases everything before it closes its client. */
  readonly lifetime?: Lifetime | undefined;
  readonly bucket: string;
  /** Yields the current keys, then each change, until the signal is aborted. */
  readonly changes: (watched: Watched, signal: AbortSignal) => AsyncIterable<ChangePage>;
};

export type LeaseParts = Pick<LockParts, 'clock' | 'random' | 'keys' | 'bucket' | 'lifetime'>;

/** Overrides the bucket's defaults: a stale read could give a lock to two clients. */
export const linearizable = { consistency: 'linearizable', available: false } as const;
