/** Goal: a leader refuses every step of a mirror that a replica could not apply. Method: one valid step, changed in one way each. */
import test from '#ava';
import { type BucketId, emptyBytes } from '../../../../../../src/base/index.js';
import { validateCopyStep } from '../../../../../../src/node/multiraft/operations/validation/ordered-checks.js';
import {
  encodeCopiedRange,
  encodeRestoredKey,
  encodeRevision,
  encodeRevisionSkip,
  KeyChange,
  type MapBucket,
  OperationKind,
  StepKind,
  type TransactionOperation,
  type TransactionStep,
} from '../../../../../../src/protocol/wire/index.js';

const mirror = { id: 5, name: 'copy', ringTag: 1, mirror: { from: 'paris', bucket: 'copy' } } as MapBucket;

const operation = (kind: OperationKind, value: Buffer, bucketId = 5): TransactionOperation => ({
  kind,
  value,
  bucketId: bucketId as BucketId,
  key: Buffer.from('key'),
  ttlMs: 0,
  place: 0,
  maxValueBytes: 0,
  maxVersions: 1,
});
const version = (revision: number, bucketId?: number): TransactionOperation => {
  const versions = [{ revision, writtenAtMs: 1, kind: KeyChange.Put, value: emptyBytes }];
  return operation(OperationKind.Replay, encodeRestoredKey({ versions, expiresAtMs: 0 }), bucketId);
};
const range = (upTo: number, isLast = false) =>
  operation(OperationKind.Restore, encodeCopiedRange({ after: 2, upTo, isLast }));
const faultOf = (thenDo: readonly TransactionOperation[], bucket = mirror, kind: StepKind = StepKind.Transact) =>
  validateCopyStep({ kind, thenDo, elseDo: [] } as unknown as TransactionStep, () => bucket);

test('a step has ascending versions within its range, and nothing else for their bucket', (t) => {
  const progress = operation(OperationKind.Put, emptyBytes, 6);
  t.is(
    faultOf([progress, version(3), version(5), operation(OperationKind.Trim, encodeRevision(2)), range(7)]),
    undefined,
  );
  for (const [thenDo, fault] of [
    [[version(3)], /end with its range/],
    [[version(2), range(7)], /revision/],
    [[version(5), version(3), range(7)], /revision/],
    [[version(8), range(7)], /its range must include all its versions/],
    [[range(2 ** 47)], /below 2\^47/],
    [[version(3), range(7, true)], /which carries no versions/],
    [[range(7), range(7)], /one range/],
    [[version(3, 6), range(7)], /cannot write to that bucket otherwise/],
    [[operation(OperationKind.Put, emptyBytes), range(7)], /cannot write to that bucket otherwise/],
    [[operation(OperationKind.Trim, emptyBytes), range(7)], /trimming history requires a revision/],
    [[operation(OperationKind.Replay, encodeRevisionSkip(4)), range(7)], /only its range can skip revisions/],
    [[{ ...version(3), maxVersions: 65 }, range(7)], /at most 64 versions/],
  ] as const) {
    t.regex(faultOf(thenDo) ?? '', fault);
  }
  const { mirror: _, ...promoted } = mirror;
  t.regex(faultOf([range(7)], promoted) ?? '', /is not an ordered mirror/);
  t.regex(faultOf([range(7)], mirror, StepKind.Prepare) ?? '', /in one shard/);
});
