/** Goal: the pins of listings are bounded in number, in idle time, and in the write buffers that they keep. */
import test from '#ava';
import {
  maxPinIdleMs,
  maxPinnedBufferBytes,
  maxPins,
  PinnedBuckets,
} from '../../../../../src/storage/state-machine/ordered/pinned-buckets.js';

test('pins end when there are too many, when they are idle, and when they keep too much memory', async (t) => {
  const now = { ms: 0, writeBufferBytes: 1000 };
  const pins = new PinnedBuckets({ memoryUse: () => now as never }, { nowMs: () => now.ms } as never);
  const closed: string[] = [];
  const add = (name: string): void => pins.add(name, { close: async () => void closed.push(name) } as never);
  for (; now.ms < maxPins; now.ms++) add(String(now.ms));
  pins.get('0');
  add('late');
  t.deepEqual(closed.splice(0), ['1']);

  now.writeBufferBytes += maxPinnedBufferBytes;
  pins.releaseIdleOrExcessPins(maxPinIdleMs + 4);
  t.deepEqual(closed.splice(0), ['2', '3']);

  now.writeBufferBytes++;
  pins.releaseIdleOrExcessPins(now.ms);
  t.deepEqual([closed.length, closed[0], closed.includes('late')], [(maxPins - 2) / 2, '0', false]);
  await pins.stop();
  t.is(closed.length, maxPins - 2);
});
