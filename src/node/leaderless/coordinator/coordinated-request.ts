/** A request to a leaderless bucket as its coordinator sees it, and the builders of its responses. */
import type { BucketId, ErrorCode } from '../../../base/index.js';
import {
  blankResult,
  ConsistencyLevel,
  codeNumber,
  emptyMergeMetadata,
  encodeMergeMetadata,
  type MapBucket,
  type MergeMetadata,
  type MergeRequest,
  type Merging,
  type Operation,
  type OperationResult,
} from '../../../protocol/wire/index.js';
import { emptyCausalContext } from '../crdt/causal-context.js';
import type { CrdtObject } from '../crdt/crdt-object.js';
import type { FieldEdit } from '../crdt/edits.js';
import type { ObjectKey } from '../replicas/object-key.js';

export type CoordinatedRequest = {
  readonly operation: Operation;
  readonly key: ObjectKey;
  readonly bucket: MapBucket & { readonly merging: Merging };
  readonly mergeRequest: MergeRequest;
  readonly isStrict: boolean;
  /** For `TakeOver`: the object that the other site sent. */
  readonly remoteObject?: CrdtObject;
  /** For `Edit`: the changes, grouped by field. */
  readonly edits?: readonly FieldEdit[];
  /** When the caller stops waiting, by `Clock.nowMs`. */
  readonly deadlineMs: number;
  /** Set once `LargeObjectAdmission` has admitted the request. Must be called when the request reaches its replica. */
  readonly leaveQueue?: () => void;
  readonly respond: (result: OperationResult) => void;
};

export const keyOf = ({ bucketId, key }: { readonly bucketId: BucketId; readonly key: Buffer }): ObjectKey => ({
  bucketId,
  key,
});

export function refusalResult(
  requestId: number,
  code: ErrorCode,
  message: string,
  maybeHappened: boolean,
  context?: Buffer,
): OperationResult {
  const result = blankResult();
  result.requestId = requestId;
  result.code = codeNumber(code);
  result.message = message;
  result.maybeHappened = maybeHappened;
  if (context !== undefined) result.merged = encodeMergeMetadata({ ...emptyMergeMetadata, context });
  return result;
}

/** The response to a write that the client has given up on, and may have sent to another node. */
export const lateWriteResult = (requestId: number): OperationResult =>
  refusalResult(
    requestId,
    'BUSY',
    'nothing was written: the write reached this node after its deadline; retry',
    false,
    emptyCausalContext,
  );

/**
 * The response to a read when no reachable node holds the shard. Another coordinator may reach one; a client that finds
 * none treats the key as absent.
 */
export function unreachableResult(requestId: number): OperationResult {
  const result = refusalResult(
    requestId,
    'NO_QUORUM',
    'no replica of the key is reachable; check that the nodes are up',
    false,
  );
  result.merged = encodeMergeMetadata({ ...emptyMergeMetadata, context: emptyCausalContext, isQuorumMissed: true });
  result.servedLevel = ConsistencyLevel.Quorum;
  result.maybeStale = true;
  return result;
}

export function okResult(requestId: number, mergeInfo: MergeMetadata): OperationResult {
  const result = blankResult();
  result.requestId = requestId;
  result.servedLevel = ConsistencyLevel.Quorum;
  result.merged = encodeMergeMetadata(mergeInfo);
  return result;
}
