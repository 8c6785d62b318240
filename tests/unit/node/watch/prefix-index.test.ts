/** Goal: among any number of watches, exactly those that match a key are found. */
import test from '#ava';
import { isSelected, PrefixIndex } from '../../../../src/node/watch/prefix-index.js';
import { fc } from '../../../support/fast-check.js';

const letters = fc.string({ unit: fc.constantFrom('a', 'b', 'ä'), maxLength: 4 });
const selection = fc.record({ prefix: letters, isExact: fc.boolean() });

test('a key finds every matching watch, also after others have been removed', async (t) => {
  let found = 0;
  const property = fc.property(fc.array(selection, { maxLength: 30 }), fc.array(letters), (selections, keys) => {
    const waiting = new PrefixIndex<number>();
    const all = selections.map(({ prefix, isExact }) => ({ prefix: Buffer.from(prefix), isExact }));
    for (const [at, one] of all.entries()) waiting.add(one, at);
    for (const [at, one] of all.entries()) if (at % 3 === 0) waiting.remove(one, at);
    for (const key of keys) {
      const bytes = Buffer.from(key);
      const expected = [...all.keys()].filter((at) => at % 3 !== 0 && isSelected(all[at] as (typeof all)[0], bytes));
      const given = [...waiting.watchesMatching(bytes)].sort((one, other) => one - other);
      if (JSON.stringify(given) !== JSON.stringify(expected)) throw new Error(`${key}: ${given}, not ${expected}`);
      found += given.length;
    }
  });
  await fc.assert(property, { sampleRuns: 100 });
  t.true(found > 100);
});
