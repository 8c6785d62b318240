/** The contents of a watch response, and the interface through which an API encodes them. */
import type {
  ChangeName,
  MarkerName,
  ResetReason,
  RevisionGap,
  VersionTraits,
  WatchedSequence,
} from '../../protocol/wire/index.js';

export type WatchResponseEvent = {
  readonly op: ChangeName;
  readonly key: Buffer;
  readonly value?: Buffer;
  /** 0 in leaderless buckets, which have no revisions. */
  readonly revision: number;
  /** Milliseconds since 1970; 0 means never. */
  readonly expiresAtMs: number;
  /** In a leaderless bucket: all siblings, if the key has several. */
  readonly siblings?: readonly Buffer[];
  /** The put attached the key to a lease. */
  readonly isLeased?: true;
  /** For a watcher that has asked for the versions of an ordered bucket. */
  readonly version?: VersionTraits & {
    readonly writtenAtMs: number;
    readonly marker?: NonNullable<MarkerName>;
    readonly superseded?: true;
  };
};

/** Collects the events of one response, up to its size limit, and encodes the message. */
export type EventSink<Message = unknown> = {
  /** Returns false if the event does not fit. The first event is always accepted. */
  add(event: WatchResponseEvent): boolean;
  clear(): void;
  readonly count: number;
  finish(result: WatchResult): Message;
};

/** A response format. Waiting requests with the same selection and the same `PageFormat` object share one message. */
export type PageFormat<Message = unknown> = {
  newSink(): EventSink<Message>;
  /** Whether tokens identify their history. */
  readonly hasLineage?: boolean;
  /**
   * The longest token that the watcher can send back. A token that would be longer omits the failover numbers of the
   * shards, but still identifies its cluster and bucket.
   */
  readonly maxTokenLength?: number;
};

/** The fields of a response other than its events. */
export type WatchResult = {
  readonly since: string;
  readonly isCaughtUp: boolean;
  readonly isReset: boolean;
  readonly resetReason?: ResetReason | undefined;
  /** In an ordered bucket: where the response lacks changes that the history no longer retains. */
  readonly gap?: RevisionGap;
  /** In a response to another site: the bucket's merge kind. */
  readonly merge?: string;
  /** This node cannot reach the leader of a watched shard, or any replica in a leaderless bucket. Another node may. */
  readonly isLeaderUnreachable?: boolean;
  /** With `isLeaderUnreachable`: some nodes that the watcher can ask instead. */
  readonly otherNodes?: readonly string[];
  /** For a watcher that has asked for the versions of an ordered bucket. */
  readonly sequence?: WatchedSequence;
};
