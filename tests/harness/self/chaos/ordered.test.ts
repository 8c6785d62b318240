/** Goal: the judge of an ordered bucket accepts what the bucket may do, and names each wrong. Method: small histories. */
import test from '#ava';
import type { RecordedOperation, RecordedOutcome, RecordedWatchEvent } from '../../../../src/tools/checker/index.js';
import { failedOutcome, okOutcome, operationsOf, unknownOutcome } from '../../../support/chaos/chaos-operations.js';
import { checkChaosHistory, checkOrderedBucket, type KeySelection } from '../../chaos/index.js';
import type { ReceivedWatchEvent } from '../../chaos/operation-kinds.js';

/** A put, or a delete if `value` is null. A number as the outcome is the acknowledged revision. */
const write = (
  key: string,
  value: string | null,
  outcome: number | RecordedOutcome,
  atMs: number,
  tookMs = 5,
): RecordedOperation =>
  operationsOf('jetstream', key).make(
    'n1',
    atMs,
    atMs + tookMs,
    value === null ? { op: 'delete' } : { op: 'put', value },
    typeof outcome === 'number' ? okOutcome({ revision: outcome }) : outcome,
  );

type Event = readonly [revision: number, key: string, value: string | null, atMs?: number];

const everything: KeySelection = { prefix: '', isExact: false };
const lateMs = 1000;

function watcher(events: readonly (Event | 'goOn')[], keys = everything, client = 'j1'): ReceivedWatchEvent[] {
  const hear = (
    received: Omit<RecordedWatchEvent, 'op'>,
    atMs = lateMs,
    key = '',
    revision = 0,
  ): ReceivedWatchEvent => ({
    workload: 'jetstream',
    client,
    host: 'n1',
    shard: 1,
    key,
    startMs: atMs,
    endMs: atMs,
    call: { op: 'hear', ...received },
    outcome: okOutcome({ revision }),
  });
  const between = events.map((event) => {
    if (event === 'goOn') return hear({ what: 'goOn' });
    const [revision, key, value, atMs] = event;
    return hear(value === null ? { what: 'del' } : { what: 'put', value }, atMs, key, revision);
  });
  return [hear({ what: 'begin', ...keys }, 0), ...between, hear({ what: 'last' })];
}

const history = 2;
const found = (writes: readonly RecordedOperation[], received: readonly ReceivedWatchEvent[]): string[] =>
  checkOrderedBucket(writes, received, history).violations.map(({ description }) => description);

const writes = [write('a.1', 'x', 1, 10), write('b.1', 'y', 2, 20), write('a.1', null, 3, 30)];
const one: Event = [1, 'a.1', 'x'];
const two: Event = [2, 'b.1', 'y'];
const three: Event = [3, 'a.1', null];

test('watchers of the bucket, a prefix and a key that hear their writes in order pass', (t) => {
  const received = [
    ...watcher([one, 'goOn', two, three]),
    ...watcher([one, three], { prefix: 'a.', isExact: false }, 'j2'),
    ...watcher([two], { prefix: 'b.1', isExact: true }, 'j3'),
  ];
  t.deepEqual(found(writes, received), []);
});

const wrongs: Readonly<Record<string, readonly [readonly (Event | 'goOn')[], ...string[]]>> = {
  'a lost event': [
    [one, three],
    'j1 goes from revision 1 to 3, and misses 1 that the history retains, first 2: the put y of b.1.',
  ],
  'a lost first event': [
    [two, three],
    'j1 goes from revision 0 to 2, and misses 1 that the history retains, first 1: the put x of a.1.',
  ],
  'a lost last event': [[one, two], 'j1 has not caught up: it is at revision 2, and 3 was acknowledged.'],
  'a repeated event': [[one, two, two, three], 'j1 hears revision 2 twice.'],
  'an event that is repeated after resuming': [[one, two, 'goOn', two, three], 'j1 hears revision 2 twice.'],
  'a reordered event': [
    [one, three, two],
    'j1 goes from revision 1 to 3, and misses 1 that the history retains, first 2: the put y of b.1.',
    'j1 hears revision 2 after 3.',
  ],
  'an invented put': [
    [one, two, three, [4, 'a.1', 'z']],
    'j1 hears put z of a.1 at revision 4, which no client wrote.',
  ],
  'an invented delete': [
    [one, two, three, [4, 'a.1', null]],
    'j1 hears delete of a.1 at revision 4, which no client wrote.',
  ],
  'a changed value': [
    [one, [2, 'b.1', 'z'], three],
    'j1 hears put z of b.1 at revision 2, which belongs to the put y of b.1.',
  ],
  'a changed key': [
    [one, [2, 'b.2', 'y'], three],
    'j1 hears put y of b.2 at revision 2, which belongs to the put y of b.1.',
  ],
  'a put that took effect twice': [
    [one, two, three, [4, 'b.1', 'y']],
    'j1 hears put y of b.1 at revision 4, but that put has revision 2.',
  ],
  'an event before its write': [
    [one, two, [3, 'a.1', null, 29]],
    'Revision 3 was known before the delete of a.1 began, which got revision 3.',
  ],
};

for (const [name, [events, ...expected]] of Object.entries(wrongs)) {
  test(`found: ${name}`, (t) => {
    t.deepEqual(found(writes, watcher(events)), expected);
    t.is(checkChaosHistory(writes, watcher(events)).length, expected.length, 'also in a recorded history');
  });
}

test('an event of a key that is not watched is found', (t) => {
  const received = watcher([one, two, three], { prefix: 'a.', isExact: false });
  t.deepEqual(found(writes, received), ['j1 hears of b.1, which it does not watch.']);
});

test('an unanswered write may take effect once, at any later time, and a failed one may not', (t) => {
  for (const value of ['z', null]) {
    const all = [write('c.1', value, unknownOutcome, 0), ...writes];
    const late: Event = [4, 'c.1', value];
    t.deepEqual(found(all, watcher([one, two, three])), []);
    t.deepEqual(found(all, [...watcher([one, two, three, late]), ...watcher([one, two, three], everything, 'j2')]), []);
    t.is(found(all, watcher([one, two, three, late, [5, 'c.1', value]])).length, 1);
  }
  t.deepEqual(found([write('c.1', 'z', failedOutcome, 0), ...writes], watcher([one, two, three, [4, 'c.1', 'z']])), [
    'j1 hears put z of c.1 at revision 4, but that put was reported not to have happened.',
  ]);
});

test('an unanswered write that took effect is owed, whether or not another watcher heard of it', (t) => {
  const all = [write('b.1', 'y', unknownOutcome, 20), ...writes.filter(({ key }) => key !== 'b.1')];
  t.deepEqual(found(all, [...watcher([one, three]), ...watcher([one, two, three], everything, 'j2')]), [
    'j1 goes from revision 1 to 3, and misses 1 that the history retains, first 2: the put y of b.1.',
  ]);
  t.deepEqual(found(all, watcher([one, three])), [
    'No write is known for 1 revision, the first being 2, and the history can have dropped only 0 unanswered writes.',
  ]);
});

test('a revision may be skipped only once enough later writes of its key have begun', (t) => {
  const hot = [write('k', 'x', 1, 10), write('k', 'y', 2, 20), write('k', 'z', 3, 30)];
  const skipping = (atMs: number) =>
    watcher([
      [2, 'k', 'y', atMs],
      [3, 'k', 'z'],
    ]);
  t.deepEqual(checkOrderedBucket(hot, skipping(30), history), { violations: [], superseded: new Map([['j1', 1]]) });
  t.is(found(hot, skipping(29)).length, 1);
  t.is(found(hot, watcher([[3, 'k', 'z']])).length, 1, 'revision 2 is still retained');
  t.deepEqual(
    found([write('k', 'x', unknownOutcome, 10), ...hot.slice(1)], skipping(30)),
    [],
    'a dropped write leaves a gap',
  );
});

test('an unanswered write that has no place in the sequence excuses no loss', (t) => {
  const hot = [write('k', 'x', 1, 10), write('k', 'lost', unknownOutcome, 15), write('k', 'y', 2, 20)];
  t.regex(found(hot, watcher([[2, 'k', 'y']])).join(), /misses 1 that the history retains/);
});

test('acknowledged revisions are unique, and follow real time unless the writes overlap', (t) => {
  t.deepEqual(found([write('a', 'x', 1, 10), write('b', 'y', 1, 12)], []), [
    'Revision 1 was acknowledged for both the put x of a and the put y of b.',
  ]);
  t.deepEqual(found([write('a', 'x', 2, 10), write('b', 'y', 1, 20)], []), [
    'Revision 2 was known before the put y of b began, which got revision 1.',
  ]);
  t.deepEqual(found([write('a', 'x', 2, 10, 10), write('b', 'y', 1, 20)], []), []);
});
