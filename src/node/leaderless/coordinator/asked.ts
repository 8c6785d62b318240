/** An operation on a leaderless bucket as its node has it, and the answers to it. */
import { type BucketId, type ErrorCode, emptyBytes } from '../../../base/index.js';
import {
  blankResult,
  ConsistencyLevel,
  codeNumber,
  encodeMergeFacts,
  type MapBucket,
  type MergeFacts,
  type MergeRequest,
  type Merging,
  type Operation,
  type OperationResult,
} from '../../../protocol/wire/index.js';
import { nothingSeen } from '../crdt/causal-context.js';
import type { CrdtObject } from '../crdt/crdt-object.js';
import type { FieldEdit } from '../crdt/edits.js';
import type { ObjectKey } from '../replicas/object-key.js';

export type Asked = {
  readonly operation: Operation;
  readonly key: ObjectKey;
  readonly bucket: MapBucket & { readonly merging: Merging };
  readonly request: MergeRequest;
  readonly isStrict: boolean;
  /** Of `TakeOver`: what the other site has. */
  readonly sent?: CrdtObject;
  /** Of `Edit`. */
  readonly edits?: readonly FieldEdit[];
  /** When the caller stops waiting, on the scale of `Clock.nowMs`. */
  readonly deadlineMs: number;
  /** Present once the request has its turn among those for large objects. To be called when it reaches its copy. */
  readonly leaveQueue?: () => void;
  readonly answer: (result: OperationResult) => void;
};

export const keyOf = ({ bucketId, key }: { readonly bucketId: BucketId; readonly key: Buffer }): ObjectKey => ({
  bucketId,
  key,
});

export function refusal(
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
  if (context !== undefined) result.merged = encodeMergeFacts({ ...noFacts, context });
  return result;
}

/** To a write that whoever sent it has given up, and may have sent to another node. */
export const tooLate = (requestId: number): OperationResult =>
  refusal(requestId, 'BUSY', 'the write came too late, and was not done', false, nothingSeen);

/**
 * To a read: nobody who answers has the shard. Another node may reach more; whoever finds none takes this for the answer, that there is nothing.
 */
export function nothingInReach(requestId: number): OperationResult {
  const result = refusal(requestId, 'NO_QUORUM', 'no copy of the key can be reached', false);
  result.merged = encodeMergeFacts({ ...noFacts, context: nothingSeen, isQuorumMissed: true });
  result.servedLevel = ConsistencyLevel.Quorum;
  result.maybeStale = true;
  return result;
}

const noFacts: MergeFacts = { context: emptyBytes, values: [], copies: 0, isQuorumMissed: false, isOverlapping: false };

export function okAnswer(requestId: number, facts: MergeFacts): OperationResult {
  const result = blankResult();
  result.requestId = requestId;
  result.servedLevel = ConsistencyLevel.Quorum;
  result.merged = encodeMergeFacts(facts);
  return result;
}
