/**
 * Goal: the status of a small sharded bucket is exact, and that of a large one costs a bounded number of scans.
 * Method: a client whose scans yield a given number of keys, and a clock that the test moves.
 */
import test from '#ava';
import { bucketId, emptyBytes, RingraftError } from '../../../../src/base/index.js';
import type { ScanOptions } from '../../../../src/client/direct/index.js';
import { ShardedSizes } from '../../../../src/node/jetstream-api/sharded-sizes.js';

const bucket = { id: bucketId(1), name: 'cities' };
const item = { key: Buffer.from('ab'), value: emptyBytes, revision: 1 };

class Source {
  timeMs = 0;
  scans = 0;
  sized: { readonly valueBytes?: number } = { valueBytes: 8 };
  failure: RingraftError | undefined;
  private readonly sizes = new ShardedSizes(this, { nowMs: () => this.timeMs });

  constructor(public keys: number) {}

  async *scan(_: string, { limit }: ScanOptions = {}) {
    this.scans++;
    for (let at = 0; at < Math.min(this.keys, limit ?? this.keys); at++) yield { ...item, ...this.sized };
    if (this.failure !== undefined) throw this.failure;
  }

  size() {
    return this.sizes.of(bucket);
  }
}

test('a small bucket is measured for every request', async (t) => {
  const source = new Source(999);
  t.deepEqual(await source.size(), { keys: 999, bytes: 9990, isComplete: true });
  source.keys++;
  t.deepEqual(await source.size(), { keys: 1000, bytes: 10_000, isComplete: true });
});

test('requests for a large bucket share one measurement for 30 s, which stops at 100,000 keys', async (t) => {
  const source = new Source(5000);
  t.like(await Promise.all([source.size(), source.size()]), [{ keys: 5000, isComplete: true }, { keys: 5000 }]);
  source.keys = 200_000;
  source.timeMs = 29_999;
  t.like(await source.size(), { keys: 5000 });
  t.is(source.scans, 3);
  source.timeMs = 30_000;
  t.deepEqual(await source.size(), { keys: 100_000, bytes: 1_000_000, isComplete: false });
});

test('a shard that cannot be read makes the size a lower bound, and an old node makes the bytes unknown', async (t) => {
  const source = new Source(3);
  source.failure = new RingraftError('NO_LEADER', 'no node leads shard 2');
  t.deepEqual(await source.size(), { keys: 3, bytes: 30, isComplete: false, problem: 'no node leads shard 2' });
  source.failure = undefined;
  source.sized = {};
  t.deepEqual(await source.size(), { keys: 3, bytes: null, isComplete: true });
  source.failure = new RingraftError('NOT_FOUND', 'no bucket cities');
  await t.throwsAsync(source.size(), { code: 'NOT_FOUND' });
});
