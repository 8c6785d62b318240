/** Goal: a node accepts a large value only if NATS can carry it, and says what is missing. */
import test from '#ava';
import {
  appendLimitOf,
  validateRestoredSize,
  validateValueSize,
} from '../../../../../../src/node/multiraft/operations/validation/value-limit.js';
import { encodeRestoredKey, KeyChange, type MapBucket } from '../../../../../../src/protocol/wire/index.js';

const mebibyte = 2 ** 20;
const bucket = { maxValueBytes: 0 } as MapBucket;
const key = Buffer.alloc(200);

const node = (maxPayloadBytes: number, maxValueBytes?: number) => ({
  bus: { maxPayloadBytes },
  options: { limits: maxValueBytes === undefined ? {} : { maxValueBytes } },
});

test('the limit follows the setting and max_payload', (t) => {
  for (const [deps, limit] of [
    [node(2 * mebibyte), mebibyte],
    [node(2 * mebibyte - 1), 524_288],
    [node(2 * mebibyte, 1_000_000), 1_000_000],
    [node(mebibyte, mebibyte), 900_000],
    [node(2 * mebibyte, 100), 100],
  ] as const) {
    t.is(validateValueSize(deps, limit, bucket), undefined);
    t.regex(validateValueSize(deps, limit + 1, bucket) ?? '', new RegExp(`^a value .* ${limit} bytes`));
    t.is(appendLimitOf(deps, bucket, key), limit);
  }
});

test('a refusal names only what would help', (t) => {
  const payload = 'needs a max_payload of 2097152 on every nats-server (the server of this node has 1048576)';
  const start = 'a value can have at most 524288 bytes; a value of 1000000 bytes';
  t.is(validateValueSize(node(mebibyte), 1_000_000, bucket), `${start} ${payload}`);
  t.is(validateValueSize(node(mebibyte, 1000), 1_000_000, bucket), 'a value can have at most 1000 bytes');
  const leaderless = { ...bucket, merging: {} } as MapBucket;
  t.regex(validateValueSize(node(mebibyte), 1_000_000, leaderless) ?? '', /max_payload of 4001152 /);
});

test("appends stop at the bucket's limit, the node's, or what a put of the key may have", (t) => {
  t.is(appendLimitOf(node(mebibyte), { ...bucket, maxValueBytes: mebibyte }, key), 524_288);
  t.is(appendLimitOf(node(mebibyte), { ...bucket, maxValueBytes: 10 }, key), 10);
  t.is(appendLimitOf(node(65_536), bucket, key), 65_208);
});

test('a restore brings a large value only into a cluster that can hold it, whatever the setting', (t) => {
  const restored = (...sizes: number[]): Buffer => {
    const versions = sizes.map((bytes, at) => ({
      revision: 9 - at,
      writtenAtMs: 1,
      kind: KeyChange.Put,
      value: Buffer.alloc(bytes),
    }));
    return encodeRestoredKey({ versions, expiresAtMs: 0 });
  };
  t.is(validateRestoredSize(node(2 * mebibyte, 100), restored(mebibyte)), undefined);
  t.is(validateRestoredSize(node(mebibyte), restored(900_000)), undefined);
  t.is(validateRestoredSize(node(mebibyte), restored(450_000, 450_000)), undefined);
  t.regex(validateRestoredSize(node(mebibyte), restored(900_001)) ?? '', /max_payload of 2097152/);
});
