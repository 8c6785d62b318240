/**
 * Goal: a reader of the change ring gets all changes in order, or learns that some are lost. Method: comparison with a
 * plain list.
 */
import test from '#ava';
import { bucketId } from '../../../../../src/base/index.js';
import { KeyChange } from '../../../../../src/protocol/wire/index.js';
import { type ChangeHead, ChangeRing } from '../../../../../src/storage/state-machine/index.js';
import { fc } from '../../../../support/fast-check.js';
import { listOf } from '../../../../support/list-of.js';
import { sampled } from '../../../../support/sampled.js';

const step = fc.record({
  shard: fc.nat(2),
  key: fc.string({ minLength: 1, maxLength: 60 }),
  value: fc.option(fc.nat(1500), { nil: undefined }),
  ask: fc.nat(30),
});

const [even, odd] = [bucketId(7), bucketId(8)];

test('the ring returns all changes after a revision in order, or none if some are lost', async (t) => {
  let known = 0;
  let forgotten = 0;
  const property = fc.property(fc.array(step, { minLength: 40, maxLength: 200, size: 'max' }), (steps) => {
    const ring = new ChangeRing(6000);
    ring.keepsValues = true;
    const heads: ChangeHead[] = [0, 1, 2].map((at) => ({ lastChangePosition: 0, revision: 10 * at }));
    const all = heads.map(() => [] as { revision: number; key: string; valueBytes: number | undefined }[]);
    for (const { shard, key, value, ask } of steps) {
      if (ask === 30) ring.grow();
      const head = heads[shard] as ChangeHead;
      head.revision++;
      const kind = value === undefined ? KeyChange.Delete : KeyChange.Put;
      ring.append(
        head,
        kind,
        head.revision % 2 === 0 ? even : odd,
        Buffer.from(key),
        value === undefined ? undefined : Buffer.alloc(value),
        0,
      );
      const kept = value === undefined || value > 1024 ? undefined : value;
      all[shard]?.push({ revision: head.revision, key, valueBytes: kept });
      const since = Math.max(10 * shard, head.revision - ask);
      const found = listOf(ring.changesSince(head, since))?.map((change) => ({
        revision: change.revision,
        key: change.key.toString(),
        valueBytes: change.value?.length,
      }));
      if (found === undefined) {
        forgotten++;
        continue;
      }
      known++;
      const expected = all[shard]?.filter(({ revision }) => revision > since);
      if (JSON.stringify(found) !== JSON.stringify(expected))
        throw new Error(`${JSON.stringify(found)} after ${since}`);
      const keys = ring.keysSince(head, since, new Set([even]))?.map(({ revision, key }) => [revision, `${key}`]);
      const wanted = expected?.filter(({ revision }) => revision % 2 === 0).map(({ revision, key }) => [revision, key]);
      if (JSON.stringify(keys) !== JSON.stringify(wanted)) throw new Error(`${JSON.stringify(keys)} of one bucket`);
    }
  });
  await fc.assert(property, { numRuns: 200 });
  t.true(known > sampled(1000) && forgotten > sampled(100), `${known} answers, ${forgotten} times forgotten`);
});

test('changes before the first one that the ring received are unknown', (t) => {
  const ring = new ChangeRing(1000);
  const head = { lastChangePosition: 0, revision: 6 };
  ring.append(head, KeyChange.Put, bucketId(1), Buffer.from('a'), Buffer.from('1'), 0);
  t.is(listOf(ring.changesSince(head, 5))?.length, 1);
  t.is(ring.changesSince(head, 4), undefined);
  t.deepEqual(listOf(ring.changesSince(head, 6)), []);
  t.deepEqual(listOf(ring.changesSince(head, 9)), [], 'who is ahead has nothing to hear');
});

test('thousands of changes come complete and in order, until they are overwritten or a snapshot skips some', (t) => {
  const ring = new ChangeRing(10_000 * 28);
  const [head, other] = [0, 0].map((revision) => ({ lastChangePosition: 0, revision })) as [ChangeHead, ChangeHead];
  const writeUpTo = (revision: number): void => {
    while (head.revision < revision) {
      for (const each of [other, head]) {
        each.revision++;
        ring.append(each, KeyChange.Delete, each === head ? even : odd, Buffer.from('k'), undefined, 0);
      }
    }
  };
  const isWhole = (since: number): boolean | undefined => {
    const found = listOf(ring.changesSince(head, since, even));
    return found && found.length === head.revision - since && found.every((one, at) => one.revision === since + at + 1);
  };
  for (const revision of [1024, 1025, 3000, 4096]) {
    writeUpTo(revision);
    t.deepEqual([0, 0, 1, 1023, 1024].map(isWhole), [true, true, true, true, true], `${revision}`);
  }
  writeUpTo(7168);
  t.deepEqual([0, 2047, 2167, 2168, 3072].map(isWhole), [undefined, undefined, undefined, true, true]);
  head.revision += 1024;
  t.is(isWhole(4000), undefined);
  writeUpTo(11_000);
  t.deepEqual([7000, 8191, 8192].map(isWhole), [undefined, undefined, true]);
});
