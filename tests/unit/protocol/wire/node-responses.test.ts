/** Goal: whatever responds to a node, the caller gets checked fields or a problem, and never an exception. */
import test from '#ava';
import { emptyBytes } from '../../../../src/base/index.js';
import { establishedMapOf, parseNodeResponse } from '../../../../src/protocol/wire/index.js';

const parse = (text: string) => parseNodeResponse({ payload: Buffer.from(text), noResponders: false });

test('known fields are kept, and unknown ones are ignored', (t) => {
  t.deepEqual(parse('{"level":17,"prepared":16,"newer":[]}'), { level: 17, prepared: 16 });
  t.deepEqual(parse('{"founding":"new","clusterId":null}'), { founding: 'new', clusterId: null });
  t.deepEqual(parse('{"noResponders":true,"problem":"none"}'), {});
  t.deepEqual(parseNodeResponse({ payload: emptyBytes, noResponders: true }), { noResponders: true });
});

test('a malformed response has only a problem', (t) => {
  for (const text of [
    '',
    'null',
    '[]',
    '{"error":null}',
    '{"member":"7","level":1}',
    '{"founding":"later"}',
    '{"digest":{}}',
    '{"map":{"epoch":1,"nodes":[],"buckets":[null]}}',
    '{"map":{"epoch":1,"buckets":[]}}',
    '{"status":{"shards":[]}}',
    '{"status":{"shards":[{"detail":{}}],"counters":{}}}',
  ])
    t.deepEqual(Object.keys(parse(text)), ['problem'], text);
});

test('a map has normalized buckets, and is established from epoch 1 on', (t) => {
  const mapAt = (epoch: number) =>
    establishedMapOf(parse(JSON.stringify({ map: { epoch, nodes: [], buckets: [{ id: 1, name: 'a' }] } })));
  t.is(mapAt(0), undefined);
  t.is(mapAt(1)?.buckets[0]?.isRemoved, false);
});
