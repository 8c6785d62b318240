/** Goal: reads stay on the thread of the event loop only while they are quick. */
import test from '#ava';
import { ReadPlacement } from '../../../../src/storage/wal/read-placement.js';

test('quick reads stay here, also with a slow one now and then; large ones never are', (t) => {
  const placement = new ReadPlacement();
  for (let at = 0; at < 1000; at++) placement.note(at, at + (at % 20 === 0 ? 0.9 : 0.01));
  t.true(placement.isHere(1000, 1000));
  t.false(placement.isHere(200_000, 1000));
});

test('five slow reads, or one that stalls, send them to the pool for a time that doubles', (t) => {
  const placement = new ReadPlacement();
  for (let at = 0; at < 5; at++) placement.note(at, at + 1);
  t.deepEqual([placement.isHere(1, 254), placement.isHere(1, 255)], [false, true]);
  placement.note(300, 400);
  t.deepEqual([placement.isHere(1, 899), placement.isHere(1, 900)], [false, true]);
});
