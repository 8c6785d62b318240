/**
 * What changed in shards, as nodes tell each other (docs/protocol.md). Decoders throw BAD_REQUEST for bytes that are no such message.
 * Bytes in what they give are views of the input.
 */
import { messages } from '../proto/index.js';
import type { KeyChange } from './key-change.js';
import { codec, decode, encode } from './message-codec.js';

/** `true` on a watch request without a token: the existing keys are not sent. Release 0.2 ignores it, and sends them. */
export const updatesOnlyHeader = 'Ringraft-Updates-Only';

export type ChangesRequest = {
  shards: number[];
  /** In the order of `shards`, one more than the revision up to which all is known. 0: the newest is asked for, and no changes. */
  since: number[];
  waitMs: number;
  /** Every shard is to be in the answer, with what was applied when its leader had itself confirmed. */
  isFresh: boolean;
  /** Of one shard: keys that went, as far back as they are kept. */
  removals: boolean;
  /** Others are passed over. */
  bucketId: number;
  /** Of one shard: keys that are still there though their time is over, which no read shows. */
  isOver: boolean;
  /** In the map of whoever asks: it says where the shards lie. 0 or absent: not told. */
  shardCount?: number;
  /** Only keys that begin with it are wanted, or with `isExact` that one key. A node of release 0.2 sends the others as well. */
  prefix?: Buffer;
  isExact?: boolean;
  /** Of the changes in the response, which has one at least. 0 or absent: as many as fit into a message. */
  maxBytes?: number;
  /** In the order of `shards`, the number that the asker's failover log has for the revision that is known. Absent or empty: no log is wanted. */
  failoverNumbers?: number[];
};

export type ShardChange = {
  revision: number;
  kind: KeyChange;
  bucketId: number;
  key: Buffer;
  value: Buffer;
  /** There is a value, and it is not here. */
  lacksValue: boolean;
  expiresAtMs: number;
  /** The put attached the key to a lease. */
  isLeased?: boolean;
};

export type ShardChanges = {
  shard: number;
  /** Everything up to here is told. */
  revision: number;
  /** What came between is not known any more. */
  isForgotten: boolean;
  changes: ShardChange[];
  /** The answer had no room for the changes after `revision`. */
  hasMore?: boolean;
  /** Absent or empty: the shard's newest revision has the number that the asker named. */
  failoverLog?: Buffer;
};

export type ChangesAnswer = {
  shards: ShardChanges[];
  notLed: number[];
  /** In the order of `notLed`; empty: nobody knows. */
  leaders: string[];
};

const changesRequest = codec<ChangesRequest>(messages.ChangesRequest);
const changesAnswer = codec<ChangesAnswer>(messages.ChangesAnswer);

export const encodeChangesRequest = (request: ChangesRequest): Buffer => encode(changesRequest, request);

export const decodeChangesRequest = (payload: Buffer): ChangesRequest =>
  decode(changesRequest, payload, 'not a question for changes');

export const encodeChangesAnswer = (answer: ChangesAnswer): Buffer => encode(changesAnswer, answer);

export const decodeChangesAnswer = (payload: Buffer): ChangesAnswer =>
  decode(changesAnswer, payload, 'not an answer with changes');
