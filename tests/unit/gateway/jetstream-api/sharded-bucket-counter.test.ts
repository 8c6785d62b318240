/** Goal: the counts of a sharded bucket are fresh while that is cheap, and no request waits long for one. */
import test from '#ava';
import { pause, RingraftError } from '../../../../src/base/index.js';
import { ShardedBucketCounter } from '../../../../src/gateway/jetstream-api/sharded-bucket-counter.js';
import type { ScanOptions } from '../../../../src/protocol/calls/index.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

/** A scan lists the keys that exist at its start, takes `scanMs` for the last one, and then fails if `isDown`. */
function start(keys: number, scanMs = 10) {
  const clock = new VirtualClock();
  const bucket = { id: 1, name: 'b', keys, scans: 0, isDown: false, hasLeaders: true };
  const item = { key: Buffer.from('key'), valueBytes: 7 };
  async function* scan(_: string, { onLevel }: ScanOptions) {
    bucket.scans++;
    for (let left = bucket.keys; left > 1; left--) yield item;
    await pause(clock, scanMs);
    if (!bucket.hasLeaders) onLevel?.('one');
    if (bucket.isDown) throw new RingraftError('NO_LEADER', 'a shard is down');
    yield item;
  }
  const counts = new ShardedBucketCounter({ scan } as never, clock);
  const sendRequest = () => counts.totalsOf(bucket as never, { buckets: [bucket] } as never);
  return { clock, bucket, sendRequest, keysNow: async () => (await clock.until(sendRequest())).keys };
}

test('requests that arrive during a count share the next one, which has their writes', async (t) => {
  const { clock, bucket, sendRequest } = start(2);
  const first = sendRequest();
  await clock.advance(5);
  bucket.keys++;
  const [early, ...late] = await clock.until(Promise.all([first, sendRequest(), sendRequest()]));
  t.deepEqual(early, { keys: 2, bytes: 20 });
  t.deepEqual(late, Array(2).fill({ keys: 3, bytes: 30 }));
  t.is(bucket.scans, 2);
});

test('beyond 100,000 keys, a node counts 1,000 a second', async (t) => {
  const { clock, bucket, keysNow } = start(60_000);
  t.deepEqual([await keysNow(), await keysNow()], [60_000, 60_000]);
  bucket.keys = 1;
  await clock.advance(19_000);
  t.deepEqual([await keysNow(), bucket.scans], [60_000, 2]);
  await clock.advance(2000);
  t.is(await keysNow(), 1);
});

test('a slow count gives a lower bound, delays only its first requests, and goes on', async (t) => {
  const { clock, bucket, sendRequest, keysNow } = start(5, 10_000);
  t.is(await keysNow(), 4);
  t.is((await sendRequest()).keys, 4);
  await clock.advance(10_000);
  bucket.isDown = true;
  t.is(await keysNow(), 5);
  await clock.advance(10_000);
  t.is(await keysNow(), 5, 'a failed count does not replace a whole one');
});

for (const [fault, state, keys] of [
  ['is down', { isDown: true }, 4],
  ['has no leader', { hasLeaders: false }, 5],
] as const) {
  test(`while a shard ${fault}, only the first request waits for a count`, async (t) => {
    const { clock, bucket, keysNow } = start(5, 1000);
    Object.assign(bucket, state);
    await keysNow();
    for (let open = 0; open < 100; open++) {
      const startMs = clock.nowMs();
      t.deepEqual([await keysNow(), clock.nowMs()], [keys, startMs]);
      await clock.advance(700);
    }
    Object.assign(bucket, { isDown: false, hasLeaders: true });
    await clock.advance(60_000);
    bucket.keys = 9;
    t.is(await keysNow(), 9, 'requests wait again later');
  });
}
