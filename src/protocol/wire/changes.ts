/**
 * The change feed between nodes, which serves watches (docs/internals/protocol.md). Decoders throw BAD_REQUEST for
 * malformed input. Decoded bytes are views of the input.
 */

import { type ChangeFeedRequest, type SentChangeFeedResponse, typedMessages } from '../proto/index.js';
import type { VersionPage } from './buckets/ordered.js';
import { decode, encode } from './codecs/message-codec.js';

export type { ChangeFeedRequest, ShardChange, ShardChanges } from '../proto/index.js';

/** The requester may complete the page with the fields of `VersionPage` that are not sent. */
export type ChangeFeedResponse = SentChangeFeedResponse & { versions?: VersionPage | null };

/** `true` on a watch request without a token: the existing keys are not sent. Release 0.2 ignores it, and sends them. */
export const updatesOnlyHeader = 'Ringraft-Updates-Only';

export const encodeChangesRequest = (request: ChangeFeedRequest): Buffer =>
  encode(typedMessages.ChangesRequest, request);

export const decodeChangesRequest = (payload: Buffer): ChangeFeedRequest =>
  decode(typedMessages.ChangesRequest, payload, 'malformed request for changes');

export const encodeChangesResponse = (response: ChangeFeedResponse): Buffer =>
  encode(typedMessages.ChangesAnswer, response);

export const decodeChangesResponse = (payload: Buffer): ChangeFeedResponse =>
  decode(typedMessages.ChangesAnswer, payload, 'malformed response with changes');
