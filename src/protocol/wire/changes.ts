/**
 * The change feed between nodes, which serves watches (docs/internals/protocol.md). Decoders throw BAD_REQUEST for
 * malformed input. Decoded bytes are views of the input.
 */

import { type BucketId, emptyBytes, type ShardId } from '../../base/index.js';
import { type ChangeFeedRequest, type SentChangeFeedResponse, typedMessages } from '../proto/index.js';
import type { VersionPage, VersionQuery } from './buckets/ordered.js';
import { decode, encode } from './codecs/message-codec.js';
import { parseFilterField, type WildcardFilter } from './wildcard-filter.js';

export type { ShardChange, ShardChanges } from '../proto/index.js';

/** The requester may complete the page with the fields of `VersionPage` that are not sent. */
export type ChangeFeedResponse = SentChangeFeedResponse & { versions?: VersionPage | null };

/** `true` on a watch request without a token: the existing keys are not sent. */
export const updatesOnlyHeader = 'Ringraft-Updates-Only';

type BucketScope = Pick<ChangeFeedRequest, 'shardCount' | 'maxBytes'> & { readonly bucketId: BucketId };

/** The recent changes of a sharded bucket, from the leader's memory. */
export type ChangesQuery = BucketScope &
  Pick<ChangeFeedRequest, 'since' | 'failoverNumbers' | 'waitMs' | 'isFresh' | 'prefix' | 'isExact'> & {
    readonly type: 'changes';
    readonly shards: readonly ShardId[];
  };

/** The keys that one shard has removed, or those that have expired there but are still stored. */
export type RemovalsQuery = BucketScope & {
  readonly type: 'removals' | 'expired';
  readonly shardId: ShardId;
  /** The last known revision plus one. */
  readonly since: number;
};

/** The versions of an ordered bucket. */
export type VersionsQuery = BucketScope &
  Pick<ChangeFeedRequest, 'waitMs' | 'isFresh' | 'isExact'> & {
    readonly type: 'versions';
    readonly shardId: ShardId;
    readonly versions: VersionQuery;
    /** A stored key. */
    readonly prefix: Buffer;
    readonly filter?: WildcardFilter | undefined;
  };

/**
 * What a node with watchers asks of a leader. On the wire all kinds are one message, `ChangeFeedRequest`, which describes the
 * fields.
 */
export type ChangeFeedQuery = ChangesQuery | RemovalsQuery | VersionsQuery;

function requestOf(query: ChangeFeedQuery): ChangeFeedRequest {
  const kindFlags = { removals: query.type === 'removals', isOver: query.type === 'expired' };
  if (query.type === 'changes') return { ...query, ...kindFlags, shards: [...query.shards] };
  const shards = [query.shardId];
  if (query.type !== 'versions')
    return { ...query, ...kindFlags, shards, since: [query.since], waitMs: 0, isFresh: false };
  const { filter, ...fields } = query;
  return { ...fields, ...kindFlags, shards, since: [], ...(filter && { filter: filter.text }) };
}

export const encodeChangesRequest = (query: ChangeFeedQuery): Buffer =>
  encode(typedMessages.ChangesRequest, requestOf(query));

/** Also throws for an invalid filter. */
export function decodeChangesRequest(payload: Buffer): ChangeFeedQuery {
  const request = decode(typedMessages.ChangesRequest, payload, 'malformed request for changes');
  const { since, waitMs, isFresh, versions, prefix = emptyBytes, isExact = false, failoverNumbers = [] } = request;
  const filter = parseFilterField(request);
  const shards = request.shards as ShardId[];
  const shardId = shards[0] as ShardId;
  const { shardCount = 0, maxBytes = 0 } = request;
  const scope = { bucketId: request.bucketId as BucketId, shardCount, maxBytes };
  if (versions) return { type: 'versions', ...scope, shardId, versions, waitMs, isFresh, prefix, isExact, filter };
  if (request.isOver || request.removals)
    return { type: request.isOver ? 'expired' : 'removals', ...scope, shardId, since: since[0] ?? 1 };
  return { type: 'changes', ...scope, shards, since, failoverNumbers, waitMs, isFresh, prefix, isExact };
}

export const encodeChangesResponse = (response: ChangeFeedResponse): Buffer =>
  encode(typedMessages.ChangesAnswer, response);

export const decodeChangesResponse = (payload: Buffer): ChangeFeedResponse =>
  decode(typedMessages.ChangesAnswer, payload, 'malformed response with changes');
