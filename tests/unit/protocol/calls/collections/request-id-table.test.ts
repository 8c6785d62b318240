/**
 * Goal: the table returns what was added under each number, and never allocates 0 or a number in use.
 * Method: fast-check generates sequences of steps; a `Map` is the model. Tables also start near the 32-bit limit, to
 * cover the wraparound.
 */
import test from '#ava';
import { RequestIdTable } from '../../../../../src/protocol/calls/collections/request-id-table.js';
import { fc } from '../../../../support/fast-check.js';

/** A table whose next number comes after `last`. */
function tableAfter(lastId: number): RequestIdTable<string> {
  const table = new RequestIdTable<string>();
  Object.assign(table, { lastId });
  return table;
}

test('a table behaves like a map with sequentially allocated keys', async (t) => {
  const step = fc.oneof(
    { weight: 3, arbitrary: fc.constant({ kind: 'add' as const }) },
    { weight: 2, arbitrary: fc.record({ kind: fc.constant('delete' as const), at: fc.nat() }) },
  );
  const start = fc.constantFrom(0, 0xffff_ffff - 40);
  const property = fc.property(start, fc.array(step, { minLength: 100, maxLength: 600 }), (last, steps) => {
    const table = tableAfter(last);
    const model = new Map<number, string>();
    const deleted = new Set<number>();
    for (const [at, taken] of steps.entries()) {
      if (taken.kind === 'add') {
        const number = table.add(`item ${at}`);
        if (number === 0 || number > 0xffff_ffff || model.has(number)) return false;
        model.set(number, `item ${at}`);
      } else {
        const number = [...model.keys()][taken.at % Math.max(1, model.size)] ?? 5;
        table.delete(number);
        table.delete(number);
        model.delete(number);
        deleted.add(number);
      }
      if (table.size !== model.size) return false;
    }
    for (const number of deleted) if (!model.has(number) && table.get(number) !== undefined) return false;
    return [...model].every(([number, item]) => table.get(number) === item);
  });
  await t.notThrowsAsync(fc.assert(property));
});

test('a long-lived entry does not block additions, and is found among thousands', (t) => {
  const table = new RequestIdTable<number>();
  const first = table.add(-1);
  for (let at = 0; at < 10_000; at++) table.delete(table.add(at));
  const others = Array.from({ length: 5000 }, (_, at) => table.add(at));
  t.is(table.get(first), -1);
  t.is(table.size, 5001);
  t.is(new Set(others).size, 5000);
  t.true(others.every((number, at) => table.get(number) === at));
});
