import type { NodeId } from '../../../base/index.js';
import type { RaftOptions } from '../../../raft/index.js';

export type HostLimits = {
  readonly maxKeyBytes: number;
  /** If absent, it depends on whether the cluster can hold large values (`value-limit.ts`). */
  readonly maxValueBytes?: number;
  /** The limit on accepted but unanswered operations across all groups. Further ones get BUSY. */
  readonly maxInflightOperations: number;
  /** The limit on bytes applied but not yet written to the engine. Further writes get BUSY. */
  readonly maxPendingWriteBytes: number;
  /** The limit on large responses queued for sending. Further reads get BUSY. A default applies if absent. */
  readonly maxQueuedResponseBytes?: number;
  /**
   * The memory limit for the leases and leased keys of all replicas. New ones get TOO_LARGE beyond it. If absent, only
   * their number per shard is limited.
   */
  readonly maxLeaseBytes?: number;
  /** The limit on value bytes read for one page of a scan or find. A default applies if absent. */
  readonly maxPageReadBytes?: number;
  /** The log bytes that a group keeps in memory for lagging members. A member further behind gets a snapshot. */
  readonly retainedLogBytes: number;
  /**
   * The log bytes kept of entries that all members seem to have, because the next leader may still find a member that
   * lags.
   */
  readonly trailingLogBytes: number;
  /**
   * The log bytes that all groups together keep in memory for members that are receiving a snapshot or have just installed one.
   * Beyond it, their entries are read back from disk.
   */
  readonly restoringLogBytes: number;
  /** The log is trimmed again once all groups together have appended this many bytes. */
  readonly trimEveryBytes: number;
  /** Like `trimEveryBytes`, for the in-memory log, which is also checked four times a second. */
  readonly packEveryBytes: number;
  /** A log write that takes longer than this means that the disk is stalled. */
  readonly diskStallMs: number;
};

export type HostOptions = {
  readonly nodeId: NodeId;
  readonly cluster: string;
  readonly version: string;
  /** The first token of the public subjects. Defaults to `kv`. */
  readonly subjectPrefix?: string;
  /** The name of the storage engine. Used only in the status. */
  readonly engine?: string;
  /** A number that is greater at each start than at any earlier one, and never 0. */
  readonly incarnation: number;
  /**
   * Whether replicas that the map places here, and that have no local data, may start as initial voters. True only at
   * the first start of a bootstrap node, once it is certain that the cluster does not exist yet.
   */
  readonly canBootstrap: boolean;
  readonly raft: Omit<RaftOptions, 'replicaId'>;
  readonly limits: HostLimits;
};
