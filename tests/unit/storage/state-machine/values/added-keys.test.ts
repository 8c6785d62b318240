/**
 * Goal: the keys of several sorted arrays are merged in order without duplicates, in both directions. Method:
 * comparison with a sorted set.
 */
import test from '#ava';
import type { BucketId } from '../../../../../src/base/index.js';
import { UnindexedKeys, UnindexedKeysCursor } from '../../../../../src/storage/state-machine/values/added-keys.js';
import { fc } from '../../../../support/fast-check.js';

const bucket = 7 as BucketId;

const key = fc.uint8Array({ minLength: 1, maxLength: 2 }).map((bytes) => Buffer.from(bytes).toString('latin1'));
const lists = fc.array(fc.array(key, { maxLength: 12 }), { maxLength: 3 });

test('a cursor returns each key of the range once, in byte order or in reverse', async (t) => {
  await fc.assert(
    fc.property(lists, key, fc.option(key, { nil: undefined }), fc.boolean(), (keys, first, end, reverse) => {
      const sources = keys.map((some) => {
        const added = new UnindexedKeys();
        for (const one of some) added.add(bucket, one);
        added.add(8 as BucketId, 'of another bucket');
        return added.sortedKeys(bucket);
      });
      const cursor = new UnindexedKeysCursor(sources, first, end, reverse);
      const found: string[] = [];
      for (let next = cursor.peek(); next !== undefined; next = cursor.peek()) {
        found.push(next);
        cursor.skip(next);
      }
      const bytes = (text: string): Buffer => Buffer.from(text, 'latin1');
      const wanted = [...new Set(keys.flat())]
        .filter((one) => one >= first && (end === undefined || one < end))
        .sort((a, b) => (reverse ? -1 : 1) * Buffer.compare(bytes(a), bytes(b)));
      t.deepEqual(found, wanted);
    }),
    { numRuns: 300 },
  );
});

test('keys added after a sorted read are included in the next one', (t) => {
  const added = new UnindexedKeys();
  for (const one of ['b', 'c']) added.add(bucket, one);
  t.deepEqual(added.sortedKeys(bucket), ['b', 'c']);
  const cursor = new UnindexedKeysCursor([added.sortedKeys(bucket)], '', undefined, false);
  added.add(bucket, 'a');
  t.deepEqual(added.sortedKeys(bucket), ['a', 'b', 'c']);
  t.is(cursor.peek(), 'b', 'a cursor is of its moment');
});
