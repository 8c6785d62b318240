/** Goal: reads stay on the event loop thread only while they are fast. */
import test from '#ava';
import { InlineReadPolicy } from '../../../../src/storage/wal/inline-read-policy.js';

test('fast reads stay on the event loop despite an occasional slow one; large reads never do', (t) => {
  const placement = new InlineReadPolicy();
  for (let at = 0; at < 1000; at++) placement.recordDuration(at, at + (at % 20 === 0 ? 0.9 : 0.01));
  t.true(placement.shouldRunInline(1000, 1000));
  t.false(placement.shouldRunInline(200_000, 1000));
});

test('five slow reads, or one stall, move reads to the thread pool with exponential backoff', (t) => {
  const placement = new InlineReadPolicy();
  for (let at = 0; at < 5; at++) placement.recordDuration(at, at + 1);
  t.deepEqual([placement.shouldRunInline(1, 254), placement.shouldRunInline(1, 255)], [false, true]);
  placement.recordDuration(300, 400);
  t.deepEqual([placement.shouldRunInline(1, 899), placement.shouldRunInline(1, 900)], [false, true]);
});
