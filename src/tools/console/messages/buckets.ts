/** The JSON messages that describe a bucket's settings, indexes, size and leases. */
import type { BucketSettingName } from '../../../protocol/wire/index.js';

export type SettingView = {
  readonly name: BucketSettingName;
  /** The name of kvctl's option. */
  readonly label: string;
  readonly help: string;
  /** The value, in the form in which the user would type it. */
  readonly text: string;
  /** The values to choose from, or null for free text. With a single value, the setting cannot be changed. */
  readonly choices: readonly string[] | null;
};

export type IndexView = {
  readonly name: string;
  readonly on: string;
  /** The progress from 0 to 1 on the slowest node, or null if no node reports it. */
  readonly built: number | null;
  /** False while uniqueness is requested but not verified. Absent if the index is not unique. */
  readonly unique?: boolean;
};

export type BucketDetail = { readonly settings: readonly SettingView[]; readonly indexes: readonly IndexView[] };

export type BucketSizeView = {
  readonly keys: number;
  /** The size of keys, values and versions in one replica. */
  readonly bytes: number;
  /** If false, both numbers are lower bounds. */
  readonly isComplete: boolean;
  /** The error that ended the count. */
  readonly problem?: string;
};

export type LeaseView = {
  readonly bucket: string;
  /** The lease's name, encoded like `KeyRow.id`. */
  readonly id: string;
  readonly name: string;
  readonly revision: number;
  readonly leftMs: number;
  readonly grantedMs: number;
  readonly keyCount: number;
};

export type LockView = {
  readonly bucket: string;
  readonly name: string;
  readonly kind: 'lock' | 'semaphore' | 'election';
  /** The first clients in the queue. `lease` is null for a client that joined after the leases were listed. */
  readonly queue: readonly {
    readonly ticket: number;
    readonly isHolder: boolean;
    /** The name of the client, or null if it has stored none. */
    readonly holder: string | null;
    readonly lease: LeaseView | null;
  }[];
  readonly holders: number;
  readonly waiters: number;
  /** The start of the value that the leader of an election has published. */
  readonly leader: string | null;
};

export type LeaseList = {
  readonly locks: readonly LockView[];
  /** The leases that do not belong to a lock. */
  readonly leases: readonly LeaseView[];
  /** The numbers of matching locks and other leases, of which the lists have the first. */
  readonly lockCount: number;
  readonly leaseCount: number;
  /** The numbers of all leases and buckets that were listed, which determine the cost of the request. */
  readonly total: number;
  readonly bucketCount: number;
  /** Why leases may be missing. */
  readonly warnings: readonly string[];
};

/** The attached keys, as many as a node returns. */
export type LeaseKeys = {
  readonly keys: readonly { readonly id: string; readonly name: string }[];
  readonly keyCount: number;
};
