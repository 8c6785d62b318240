/** The hot keys and slow operations that a node reports for `kvctl hot` and `kvctl slow`. */

/** The traffic of one key, estimated from a sample of the operations. */
export type KeyTraffic = {
  readonly bucketId: number;
  /** The key in base64. */
  readonly key: string;
  readonly shardId: number;
  readonly readsPerSecond: number;
  readonly writesPerSecond: number;
};

export type ShardTraffic = {
  readonly shardId: number;
  readonly readsPerSecond: number;
  readonly writesPerSecond: number;
};

/**
 * The phases of an operation's latency, in order and in milliseconds. Phases that an operation did not go through are
 * absent.
 */
export const operationSteps = [
  /** The operation waited for a transaction's lock on the key. */
  'lockedMs',
  /** A write waited in the node to be appended to the log. */
  'queuedMs',
  /** The write was written to the node's log and synced. */
  'loggedMs',
  /** The write waited for a majority to store it. */
  'majorityMs',
  /** The write was applied to the state machine. */
  'appliedMs',
  /** A read waited for the node to confirm its leadership. */
  'leaderMs',
  /** The read waited for the state machine to reach the read index. */
  'stateMs',
  /** The read waited for the value. */
  'valueMs',
  /** The response waited to be sent. */
  'answerMs',
] as const;

export type OperationStep = (typeof operationSteps)[number];

export type SlowOperation = {
  /** The time of the response, in milliseconds since 1970. */
  readonly atMs: number;
  /** An `OperationKind`. */
  readonly kind: number;
  readonly bucketId: number;
  /** The key in base64. */
  readonly key: string;
  readonly shardId: number;
  /** The time from the operation's arrival until its response was sent. */
  readonly tookMs: number;
  /**
   * The part of `tookMs` until a write was in the log, or a read was known to be current. Absent if the operation did
   * not get that far, or has no such phase.
   */
  readonly waitedMs?: number;
  /** The phases, which add up to `tookMs`. Absent if the operation has no such phases. */
  readonly steps?: Readonly<Partial<Record<OperationStep, number>>>;
};

export type NodeTraffic = {
  /** The length of the measurement window; 0: nothing is measured yet. */
  readonly seconds: number;
  /** The busiest keys first. */
  readonly keys: readonly KeyTraffic[];
  /** The traffic of all keys with one `{tag}`, across buckets; `key` is the tag. */
  readonly tags: readonly KeyTraffic[];
  readonly shards: readonly ShardTraffic[];
  /** The slow operations of the last hour, slowest first. */
  readonly slow: readonly SlowOperation[];
};
