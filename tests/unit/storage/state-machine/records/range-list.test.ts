/** Goal: one iterator over a list of ranges returns what one iterator per range would. */
import test from '#ava';
import type { EnginePair } from '../../../../../src/storage/engine/index.js';
import { iterateRanges } from '../../../../../src/storage/state-machine/records/range-list.js';
import { readIteratorPages, writeBatch } from '../../../../../src/storage/state-machine/records/ranges.js';
import { memoryEngine } from '../../../../support/storage/memory-engine.js';

const engine = memoryEngine();
const range = (from: string, to: string) => ({ gte: Buffer.from(from), lt: Buffer.from(to) });

async function keysIn(ranges: readonly ReturnType<typeof range>[], perPage: number): Promise<string> {
  const found: EnginePair[] = [];
  for await (const pairs of readIteratorPages([iterateRanges(engine, ranges)], perPage)) found.push(...pairs);
  return found.map(([key]) => key.toString()).join(' ');
}

test('disjoint, empty and adjacent ranges are iterated in order', async (t) => {
  const batch = engine.batch();
  for (const key of ['a1', 'a5', 'b1', 'b2', 'b3', 'd4', 'd5', 'd6', 'f1', 'z'])
    batch.put(Buffer.from(key), Buffer.from(key));
  await writeBatch(batch, true);
  const ranges = [
    range('a2', 'a9'),
    range('b', 'b2'),
    range('b2', 'b4'),
    range('c', 'd'),
    range('d5', 'd6'),
    range('e', 'e9'),
    range('f', 'g'),
  ];
  for (const perPage of [1, 2, 3, 128]) t.is(await keysIn(ranges, perPage), 'a5 b1 b2 b3 d5 f1');
  t.is(await keysIn([], 10), '');
  t.is(await keysIn([range('x', 'y')], 10), '');
});
