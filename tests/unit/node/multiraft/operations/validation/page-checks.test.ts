/** Goal: a leader refuses every key page that a replica could not apply. Method: one valid page, changed in one way each. */
import test from '#ava';
import { bucketId, newestFeatureLevel, orderedPrefix } from '../../../../../../src/base/index.js';
import {
  validatePage,
  validatePageAgainstSettings,
} from '../../../../../../src/node/multiraft/operations/validation/page-checks.js';
import { writeOperation } from '../../../../../../src/protocol/calls/operation-builder.js';
import {
  ConditionKind,
  encodeKeyPage,
  type MapBucket,
  maxKeyPageBytes,
  maxPageRecords,
  type Operation,
  OperationKind,
  type PageRecord,
} from '../../../../../../src/protocol/wire/index.js';

const deps = {
  options: { limits: { maxKeyBytes: 20, maxValueBytes: 100 } },
  localMap: { featureLevel: newestFeatureLevel },
  bus: { maxPayloadBytes: 1024 * 1024 },
};
const record = (key: string | Buffer, bytes = 1): PageRecord => ({
  key: Buffer.from(key),
  value: Buffer.alloc(bytes),
  revision: 5,
});

function pageOf(others: readonly PageRecord[], isRestore = false): Operation {
  const kind = isRestore ? OperationKind.RestorePage : OperationKind.PutPage;
  const page = encodeKeyPage([record('a'), ...others], isRestore);
  return { ...writeOperation(kind, bucketId(1), 'a', page, {}), expectedRevision: isRestore ? 5 : 0 };
}

const bucketWith = (settings: object) => ({ name: 'b', maxValueBytes: 0, ...settings }) as MapBucket;
const faultOf = (page: Operation, settings = {}): string | undefined => validatePage(page, bucketWith(settings), deps);
const misfitOf = (page: Operation, settings = {}): string | undefined =>
  validatePageAgainstSettings(page, bucketWith(settings), deps);

test('a page has whole records within the limits, and no options', (t) => {
  const valid = pageOf([record('b', 100)]);
  const restored = pageOf([record('b', 101)], true);
  t.is(faultOf(valid), undefined);
  t.is(faultOf(restored), undefined);
  for (const [page, fault] of [
    [{ ...valid, value: valid.value.subarray(0, -1) }, /malformed/],
    [{ ...valid, value: Buffer.concat([valid.value, Buffer.of(0)]) }, /malformed/],
    [{ ...valid, value: Buffer.alloc(0) }, /malformed/],
    [{ ...valid, key: Buffer.from('b') }, /the first of its keys/],
    [{ ...valid, condition: ConditionKind.Absent }, /cannot have a condition/],
    [{ ...valid, keepsTtl: true }, /keepTtl/],
    [{ ...valid, clientId: Buffer.alloc(8) }, /request id/],
    [pageOf([record('')]), /key 2/],
    [pageOf([record('k'.repeat(21))]), /key 2/],
    [pageOf([record(orderedPrefix(1))]), /key 2/],
    [pageOf([record('b', maxKeyPageBytes)], true), /a bulk write can have at most \d+ bytes/],
    [pageOf(Array.from({ length: maxPageRecords }, (_, at) => record(`${at}`))), /at most 1024 keys/],
    [{ ...restored, ttlMs: 1 }, /cannot have a TTL/],
    [{ ...restored, expectedRevision: 4 }, /above the declared maximum/],
    [{ ...restored, expectedRevision: 2 ** 47 }, /below 2\^47/],
  ] as const) {
    t.regex(faultOf(page) ?? '', fault);
  }
  t.is(misfitOf(valid), undefined);
  t.regex(misfitOf(pageOf([record('b', 101)])) ?? '', /at most 100 bytes/);
  t.regex(misfitOf(valid, { maxValueBytes: 99 }) ?? '', /exceeds the maximum value size of the bucket/);
});

test('only a restore sends pages to a bucket whose puts need old values', (t) => {
  for (const settings of [{ history: 2 }, { maxBytes: 1000 }, { indexes: [{}] }]) {
    t.is(misfitOf(pageOf([]), settings), 'bucket b does not support bulk puts; write the keys one by one');
    t.is(faultOf(pageOf([], true), settings), undefined);
  }
  for (const settings of [{ ringTag: 1 }, { merging: {} }, { mirror: {} }])
    t.is(faultOf(pageOf([], true), settings), 'bucket b does not support bulk writes; write the keys one by one');
});
