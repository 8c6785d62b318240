/** Goal: a replay reads each entry of the revision index once, looks up only those that nothing else proves, and still notices damage. */
import test from '#ava';
import { emptyBytes } from '../../../../../src/base/index.js';
import { retainedVersionsQuery } from '../../../../../src/node/watch/index.js';
import type { EnginePair } from '../../../../../src/storage/engine/index.js';
import { numberedKeys, type OrderedLeader, orderedLeader } from '../../../../support/storage/ordered-leader.js';

async function leaderWithHistory(): Promise<OrderedLeader> {
  const leader = await orderedLeader(5);
  for (const value of 'abcde') await leader.write(numberedKeys(100), { value });
  await leader.fixture.sync();
  return leader;
}

const replay = ({ reads, bucket }: OrderedLeader, pin = '') =>
  reads.read(bucket, { prefix: emptyBytes, isExact: false }, { ...retainedVersionsQuery, pin }, 0);

const damages: Record<string, (pairs: readonly EnginePair[]) => readonly EnginePair[]> = {
  'hides an entry': (pairs) => pairs.filter((_, at) => at !== 50),
  'changes a key': (pairs) => pairs.map((pair, at) => (at === 50 ? [pair[0], Buffer.from('k.7')] : pair)),
};

for (const pin of ['', 'pin']) {
  const kind = pin === '' ? 'without a pin' : 'with a pin';

  test(`${kind}, a replay of consecutive revisions looks up only its ends`, async (t) => {
    const leader = await leaderWithHistory();
    const { versions } = await replay(leader, pin);
    t.is(versions.map(({ value }) => value).join(''), [...'abcde'].map((value) => value.repeat(100)).join(''));
    t.like(leader.takeWork(), { indexEntries: 500, indexLookups: 2 });
  });

  for (const [effect, damage] of Object.entries(damages)) {
    test(`${kind}, a damaged block that ${effect} fails the read`, async (t) => {
      const leader = await leaderWithHistory();
      const { engine } = leader.fixture;
      const { getMany, iterate } = engine;
      let block: readonly EnginePair[] = [];
      // As in the real engines, only a lookup notices the damage.
      engine.iterate = (range) => {
        const iterator = iterate(range);
        const { next } = iterator;
        iterator.next = (count, callback) =>
          next(count, (error, pairs) => {
            const isFirst = block.length === 0;
            if (isFirst) block = pairs.slice(40, 60);
            callback(error, isFirst ? damage(pairs) : pairs);
          });
        return iterator;
      };
      engine.getMany = (keys, callback) => {
        if (keys.some((key) => block.some(([damagedKey]) => damagedKey.equals(key))))
          setImmediate(callback, new Error('block checksum mismatch'), []);
        else getMany(keys, callback);
      };
      await t.throwsAsync(replay(leader, pin), { code: 'CORRUPT' });
    });
  }
}

test('a damaged block that hides a key from a scan does not hide it from a read by prefix', async (t) => {
  const { bucket, fixture, reads } = await leaderWithHistory();
  const { engine } = fixture;
  const { iterate } = engine;
  engine.iterate = (range) => {
    const iterator = iterate(range);
    const { next } = iterator;
    const isVisible = ([key]: EnginePair): boolean => !key.toString('latin1').endsWith('k.50');
    iterator.next = (count, callback) => next(count, (error, pairs) => callback(error, pairs.filter(isVisible)));
    return iterator;
  };
  const { versions } = await reads.read(
    bucket,
    { prefix: Buffer.from('k.'), isExact: false },
    retainedVersionsQuery,
    0,
  );
  t.is(versions.length, 500);
});

test('the pages of a pinned replay read each entry of the index once', async (t) => {
  const { bucket, reads, takeWork } = await leaderWithHistory();
  let [after, count] = [0, 0];
  while (after < 500) {
    const query = { ...retainedVersionsQuery, pin: 'pin', after, maxCount: 10 };
    const page = await reads.read(bucket, { prefix: Buffer.from('k.1'), isExact: false }, query, 0);
    [after, count] = [page.upTo, count + page.versions.length];
  }
  t.is(count, 55);
  t.is(takeWork().indexEntries, 500);
});

test('a replay does not load the large records that are in memory', async (t) => {
  const { bucket, reads, write } = await orderedLeader(1, { cacheBytes: 64 * 1024 * 1024 });
  await write(numberedKeys(12), { value: 'x'.repeat(850_000) });
  const query = { ...retainedVersionsQuery, withoutValues: true };
  t.is((await reads.read(bucket, { prefix: emptyBytes, isExact: false }, query, 0)).versions.length, 12);
});

test('a page keeps its values when their records are overwritten in memory', async (t) => {
  const leader = await leaderWithHistory();
  const { versions } = await replay(leader);
  await leader.write(numberedKeys(100), { value: 'f' });
  t.is(versions.map(({ value }) => value).join(''), [...'abcde'].map((value) => value.repeat(100)).join(''));
});

test('a pinned replay takes each record from memory, the engine or the pin', async (t) => {
  const leader = await orderedLeader(2);
  const { bucket, fixture, reads, write } = leader;
  for (const value of 'ab') await write(numberedKeys(1500), { value });
  await write(['large'], { value: 'x'.repeat(20_000) });
  await fixture.sync();
  await fixture.restart();
  const lengths: number[] = [];
  for (let after = 0; after < 3001;) {
    const query = { ...retainedVersionsQuery, pin: 'pin', after };
    const page = await reads.read(bucket, { prefix: emptyBytes, isExact: false }, query, 0);
    for (const { value } of page.versions) lengths.push(value.length);
    after = page.upTo;
    await write(['k.1400', 'k.1401', 'large'], { value: 'later' });
  }
  t.deepEqual(lengths, [...Array(3000).fill(1), 20_000]);
});
