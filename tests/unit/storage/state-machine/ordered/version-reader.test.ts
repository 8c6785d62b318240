/** Goal: a replay looks up only those entries of the revision index that nothing else proves, and still notices damage. */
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
