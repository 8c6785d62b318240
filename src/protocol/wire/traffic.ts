/** What a node tells of single keys and operations: `kvctl hot` and `kvctl slow`. */

/** What is known of a key from a part of all operations. */
export type KeyTraffic = {
  readonly bucketId: number;
  /** In base64. */
  readonly key: string;
  /** Absent: an older node, which does not tell. */
  readonly shardId?: number;
  readonly readsPerSecond: number;
  readonly writesPerSecond: number;
};

export type ShardTraffic = {
  readonly shardId: number;
  readonly readsPerSecond: number;
  readonly writesPerSecond: number;
};

/** Where the time of an operation went, in milliseconds and in this order. Those that it had no part in are absent. */
export const operationSteps = [
  /** A transaction had the key. */
  'lockedMs',
  /** A write waited in the node for its place in the log, */
  'queuedMs',
  /** was written to the log of that node, and synced, */
  'loggedMs',
  /** waited for a majority to have it, */
  'majorityMs',
  /** and changed the state. */
  'appliedMs',
  /** A read waited until its node knew that it still led, */
  'leaderMs',
  /** until the state was as new, */
  'stateMs',
  /** and for the value. */
  'valueMs',
  /** The answer waited to leave. */
  'answerMs',
] as const;

export type OperationStep = (typeof operationSteps)[number];

export type SlowOperation = {
  /** When it was answered, since 1970. */
  readonly atMs: number;
  /** `OperationKind`. */
  readonly kind: number;
  readonly bucketId: number;
  /** In base64. */
  readonly key: string;
  readonly shardId: number;
  /** From its arrival until the answer left. */
  readonly tookMs: number;
  /** Of that, until a write was an entry of the log, or a read was known to show the newest. Absent: it did not get there, or has no such steps. */
  readonly waitedMs?: number;
  /** Together they are `tookMs`. Absent: it has no such steps, or an older node tells of it. */
  readonly steps?: Readonly<Partial<Record<OperationStep, number>>>;
};

export type NodeTraffic = {
  /** Over which time traffic was measured; 0: not yet. */
  readonly seconds: number;
  /** The busiest first. */
  readonly keys: readonly KeyTraffic[];
  /** All keys with a `{tag}` together, in whichever bucket: `key` is the tag. Absent: an older node, which does not tell. */
  readonly tags?: readonly KeyTraffic[];
  readonly shards: readonly ShardTraffic[];
  /** Of the last hour, the slowest first. */
  readonly slow: readonly SlowOperation[];
};
