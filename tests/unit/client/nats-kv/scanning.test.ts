/** Goal: `ringraft/kv` passes a filter to the nodes where that saves them work. */
import test from '#ava';
import { nodeFilterOf } from '../../../../src/client/nats-kv/scanning.js';
import { combineFilters } from '../../../../src/protocol/wire/index.js';

test('a filter is sent unless the prefix says as much, or the nodes would refuse its form', (t) => {
  const sent = (...patterns: string[]) => nodeFilterOf(combineFilters(patterns));
  t.is(sent('b.>', 'a.*.c'), 'a.*.c b.>');
  for (const pattern of ['>', 'a.>', 'a.b', 'a*.*']) t.is(sent(pattern), undefined, pattern);
});
