/**
 * The change feed between nodes, which serves watches (docs/internals/protocol.md). Decoders throw BAD_REQUEST for
 * malformed input. Decoded bytes are views of the input.
 */

import { messages } from '../proto/index.js';
import type { VersionPage, VersionQuery } from './buckets/ordered.js';
import { decode, encode, typedCodec } from './codecs/message-codec.js';
import type { KeyChange } from './key-change.js';

/** `true` on a watch request without a token: the existing keys are not sent. Release 0.2 ignores it, and sends them. */
export const updatesOnlyHeader = 'Ringraft-Updates-Only';

export type ChangeFeedRequest = {
  shards: number[];
  /** For each of `shards`, the last known revision plus one. 0 requests only the newest revision, without changes. */
  since: number[];
  waitMs: number;
  /**
   * Requests a linearizable response: it has every shard, with all that was applied when the leader confirmed its
   * leadership.
   */
  isFresh: boolean;
  /**
   * For a single shard: requests the removed keys, as far back as they are recorded. From feature level 15 on, a `since`
   * of 0 requests them from the oldest record on.
   */
  removals: boolean;
  /** Changes in other buckets are skipped. */
  bucketId: number;
  /** For a single shard: requests the keys that have expired but are still stored. No read returns these. */
  isOver: boolean;
  /** The number of shards in the requester's map, which determines their arcs. 0 or absent: not given. */
  shardCount?: number;
  /**
   * Requests only keys with this prefix or, with `isExact`, only this key. A node of release 0.2 sends other keys too.
   */
  prefix?: Buffer;
  isExact?: boolean;
  /**
   * The size limit of the changes in the response; one change is always allowed. 0 or absent: as many as fit into a
   * message.
   */
  maxBytes?: number;
  /**
   * For each of `shards`, the number that the requester's failover log has for the last known revision. Absent or
   * empty: no log is requested.
   */
  failoverNumbers?: number[];
  /** For a single shard: requests versions of an ordered bucket instead of changes. `prefix` is a stored key then. */
  versions?: VersionQuery | null;
  /** With `versions`: the text of a `WildcardFilter`. Empty or absent: none. */
  filter?: string;
};

export type ShardChange = {
  revision: number;
  kind: KeyChange;
  bucketId: number;
  key: Buffer;
  value: Buffer;
  /** The key has a value, but it was left out. */
  lacksValue: boolean;
  expiresAtMs: number;
  /** The put attached the key to a lease. */
  isLeased?: boolean;
};

export type ShardChanges = {
  shard: number;
  /** All changes up to this revision are reported. */
  revision: number;
  /** The changes since the requested revision are no longer available. */
  isForgotten: boolean;
  changes: ShardChange[];
  /** The changes after `revision` did not fit into the response. */
  hasMore?: boolean;
  /** Absent or empty: the shard's newest revision has the failover number that the requester sent. */
  failoverLog?: Buffer;
};

export type ChangeFeedResponse = {
  shards: ShardChanges[];
  notLed: number[];
  /** The leader of each shard in `notLed`; an empty string if it is unknown. */
  leaders: string[];
  versions?: VersionPage | null;
};

const changesRequestCodec = typedCodec<ChangeFeedRequest>(messages.ChangesRequest);
const changesResponseCodec = typedCodec<ChangeFeedResponse>(messages.ChangesAnswer);

export const encodeChangesRequest = (request: ChangeFeedRequest): Buffer => encode(changesRequestCodec, request);

export const decodeChangesRequest = (payload: Buffer): ChangeFeedRequest =>
  decode(changesRequestCodec, payload, 'malformed request for changes');

export const encodeChangesResponse = (response: ChangeFeedResponse): Buffer => encode(changesResponseCodec, response);

export const decodeChangesResponse = (payload: Buffer): ChangeFeedResponse =>
  decode(changesResponseCodec, payload, 'malformed response with changes');
