/**
 * Goal: a filter matches the keys that NATS would, and the request to a node excludes none of them. Method: random keys
 * and filters.
 */
import test from '#ava';
import { Base64KeyCodec, keyFilter, nodeFilterOf } from '../../../../src/client/nats-kv/keys.js';
import { matches } from '../../../support/fakes/local-bus.js';
import { fc } from '../../../support/fast-check.js';

const token = fc.constantFrom('a', 'b', 'ab');
const key = fc.array(token, { minLength: 1, maxLength: 4 }).map((tokens) => tokens.join('.'));
const filter = fc
  .tuple(fc.array(fc.oneof(token, fc.constant('*')), { minLength: 1, maxLength: 3 }), fc.boolean())
  .map(([tokens, isOpen]) => [...tokens, ...(isOpen ? ['>'] : [])].join('.'));
const filters = fc.array(filter, { minLength: 1, maxLength: 3 });

const same = (text: string): string => text;

test('keys match as subjects do, and have the prefix that is sent to the node', async (t) => {
  await fc.assert(
    fc.property(key, filters, (key, filters) => {
      const found = keyFilter(filters, same);
      const isMeant = filters.some((each) => matches(each.split('.'), key.split('.')));
      t.is(found.matches(key), isMeant, `${key} by ${filters}`);
      if (isMeant) t.true(found.isOneKey ? key === found.prefix : key.startsWith(found.prefix), `${key} by ${filters}`);
      t.true(
        found.isOneKey || found.prefix === '' || found.prefix.endsWith('.'),
        'whole tokens, as permissions have them',
      );
    }),
    { numRuns: 2000 },
  );
});

test('a codec leaves wildcards and dots as they are', async (t) => {
  const { encode, decode } = Base64KeyCodec();
  t.is(encode('two words.*.>'), 'dHdvIHdvcmRz.*.>');
  await fc.assert(
    fc.property(
      fc.array(fc.string({ minLength: 1 }).filter((text) => /^[^.*>\u0100-\uffff]+$/.test(text))),
      (tokens) => {
        t.is(decode(encode(tokens.join('.'))), tokens.join('.'));
      },
    ),
  );
});

test('a filter is sent unless the prefix says as much, or the nodes would refuse its form', (t) => {
  const sent = (...patterns: string[]) => nodeFilterOf(keyFilter(patterns, (key) => key));
  t.is(sent('b.>', 'a.*.c'), 'a.*.c b.>');
  for (const pattern of ['>', 'a.>', 'a.b', 'a*.*']) t.is(sent(pattern), undefined, pattern);
});
