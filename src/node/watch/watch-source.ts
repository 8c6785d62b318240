/** The interface between the part of a watch that is the same for every bucket, and the part that depends on its kind. */
import type { NodeId } from '../../base/index.js';
import type { MapBucket, ResetReason, WatchedVersionMode } from '../../protocol/wire/index.js';
import type { KeySelection } from './prefix-index.js';
import type { HeldRequest, ReadAdmission } from './read-admission.js';
import type { EventSink, PageFormat, WatchResult } from './response-format.js';
import type { TokenIdentity } from './resume-token.js';

export type WatchQuery<Message = unknown> = {
  readonly bucket: MapBucket;
  readonly selection: KeySelection;
  /** The resume token of the last response. Without one, the watch starts with the existing keys. */
  readonly since: string | undefined;
  readonly timeoutMs: number;
  /** The response reports `isCaughtUp` only once it includes everything that was committed before the request. */
  readonly isFresh: boolean;
  /** Without `since`: the watcher wants no existing keys, only later changes. */
  readonly isFromNow?: boolean | undefined;
  /** For an ordered bucket: see `versionsHeader`. */
  readonly versions?: WatchedVersionMode | undefined;
  /**
   * The watcher may hold the last copy of the data. Until its token is validated against every shard, it gets no
   * response other than NO_LEADER.
   */
  readonly isStrict?: boolean | undefined;
  /** The watcher retries on its own, so even a request without a token may be ended before its timeout. */
  readonly hasHeartbeats?: boolean | undefined;
  /** The watcher is another site that also writes the bucket. It receives the encoded CRDT objects. */
  readonly isForSite?: boolean;
  /** With `isForSite`: a token up to which every node of the other site has all changes. */
  readonly settledToken?: string | undefined;
  readonly pageFormat: PageFormat<Message>;
};

/** A request whose token has been compared with the identities of the cluster and the bucket. */
export type CheckedWatchQuery<Bucket extends MapBucket = MapBucket> = WatchQuery & {
  readonly bucket: Bucket;
  /** Why `since` does not belong to this bucket (`IdentityCheck`); undefined if there is no sign of that. */
  readonly foreignTokenReason?: ResetReason | undefined;
};

/** Receives the outcome of a request: any number of pushed pages, and then exactly one call of `respond` or `fail`. */
export type ResponseSink<Message = unknown> = HeldRequest & {
  /** Sends a page at once, and leaves the request open. Returns false, and sends nothing, if the page must end it. */
  push?(message: Message): boolean;
  /**
   * May return a promise that resolves when the message has left the node, or was refused. `leader` is the node that
   * leads all watched shards, if there is one.
   */
  respond(message: Message, leader?: NodeId): unknown;
  fail(reason: unknown): void;
};

/** One open request. */
export type WatchWaiter = { readonly deadlineMs: number; readonly responseSink: ResponseSink };

/** A cancelled request is due at once. */
export const deadlineOf = ({ deadlineMs, responseSink }: WatchWaiter): number =>
  responseSink.isCancelled === true ? 0 : deadlineMs;

export function earliestDeadlineOf(waiters: readonly WatchWaiter[]): number {
  let earliestMs = Number.POSITIVE_INFINITY;
  for (const waiter of waiters) earliestMs = Math.min(earliestMs, deadlineOf(waiter));
  return earliestMs;
}

/** What a source needs to build one page. */
export type PageInProgress = { readonly events: EventSink; readonly readAdmission: ReadAdmission };

/** A watch request while its response is being built. */
export type ActiveWatchQuery = Omit<CheckedWatchQuery, 'pageFormat'> &
  PageInProgress & {
    /** The identity for the response's token. Without one, the token has no lineage. */
    readonly identity?: TokenIdentity | undefined;
  };

/** A finished page. Its events are in the `EventSink`. */
export type WatchSourcePage = {
  readonly result: WatchResult;
  /** Serves the next page to watchers that were pushed this one. Called only if the page is caught up. */
  follow(waiters: WatchWaiter[]): void;
  /** The node that leads all watched shards, if there is one. */
  leader(): NodeId | undefined;
};

/** Serves the watches of one kind of bucket. It has `PageServer` send what it finds. */
export type WatchSource<Bucket extends MapBucket = MapBucket> = {
  /** The number of requests that wait for a change. */
  readonly waitingCount: number;
  /** Never throws: the waiter gets the outcome. */
  watch(query: CheckedWatchQuery<Bucket>, waiter: WatchWaiter): void;
  /** Called when the cluster map has changed. */
  onMapChange(): void;
  /** Responds to all waiting requests. */
  stop(): void;
};

/** How long a node keeps following a bucket that has no watcher on it, in case one returns. */
export const idleFeedLifetimeMs = 60_000;
/**
 * Following a busy bucket soon costs more than starting again would. So a feed also stops once it has received this many
 * responses with changes since it was last used.
 */
export const maxUnusedFeedResponses = 128;
