/**
 * Goal: among differing replicas the damaged ones are named, and none that merely waits for a write in flight. Method:
 * replica states that the test constructs.
 */
import test from '#ava';
import { nodeId } from '../../../../../src/base/index.js';
import { compareKeyReplicas, laggingNodes } from '../../../../../src/node/leaderless/anti-entropy/key-verdict.js';
import type { KeyReplicaView } from '../../../../../src/node/leaderless/coordinator/reads.js';
import { blankEntry, type CrdtEntry, EntryKind } from '../../../../../src/node/leaderless/crdt/entry.js';
import { initHash } from '../../../../../src/protocol/ring/index.js';

const nowMs = 1_700_000_000_000;

const written = (number: number, value: string, fields: Partial<CrdtEntry> = {}): CrdtEntry => ({
  ...blankEntry,
  kind: EntryKind.Value,
  actor: 7,
  number,
  value: Buffer.from(value),
  ...fields,
});

/** A replica that has seen `seen` dots of the only actor. */
const view = (node: string, seen: number, ...entries: readonly CrdtEntry[]): KeyReplicaView => ({
  node: nodeId(node),
  seenDots: new Map([[7, seen]]),
  object: { entries, context: new Map() },
  isComplete: true,
  isDurable: true,
});

const judge = (now: readonly KeyReplicaView[], before = now) => compareKeyReplicas(before, now, 3, nowMs);

test.before(initHash);

test('replicas with equal values are equal, whatever else they have seen', (t) => {
  const apple = written(3, 'apple');
  t.deepEqual(judge([view('n1', 3, apple), view('n2', 9, apple), view('n3', 4, apple)]), { state: 'equal' });
  const over = written(4, 'old', { expiresAtMs: nowMs - 1 });
  t.deepEqual(judge([view('n1', 4, apple, over), view('n2', 4, apple)]), { state: 'equal' });
});

test('a write or a deletion in flight is not damage', (t) => {
  const apple = written(3, 'apple');
  t.deepEqual(judge([view('n1', 3, apple), view('n2', 2), view('n3', 3, apple)]), { state: 'open' });
  t.deepEqual(judge([view('n1', 3, apple), view('n2', 4), view('n3', 4)]), { state: 'open' }, 'event 4 deleted it');
  const before = [view('n1', 3, apple), view('n2', 4), view('n3', 4)];
  const pear = written(6, 'pear');
  t.deepEqual(judge([view('n1', 5, pear), view('n2', 6, pear), view('n3', 7)], before), { state: 'open' });
});

test("a replica that has seen all of another's dots but differs contradicts it, and the majority wins", (t) => {
  const apple = written(3, 'apple');
  const good = [view('n1', 5, apple), view('n2', 5, apple)];
  t.deepEqual(judge([...good, view('n3', 5)]), { state: 'damaged', outliers: ['n3'] }, 'it is gone');
  t.deepEqual(
    judge([...good, view('n3', 5, written(3, 'pear'))]),
    { state: 'damaged', outliers: ['n3'] },
    'it is another',
  );
  t.deepEqual(
    judge([view('n1', 5, apple), view('n2', 5), view('n3', 5)]),
    { state: 'damaged', outliers: ['n1'] },
    'it is back',
  );
});

test('under continuous writes, what a replica showed a moment ago decides', (t) => {
  const apple = written(3, 'apple');
  const at = (seen: number): readonly KeyReplicaView[] => [
    view('n1', seen, apple),
    view('n2', seen + 2, apple),
    view('n3', seen + 5),
  ];
  t.deepEqual(judge(at(20)), { state: 'open' });
  t.deepEqual(judge(at(40), at(20)), { state: 'damaged', outliers: ['n3'] });
});

test('without a majority of all replicas none is named as the outlier', (t) => {
  const apple = written(3, 'apple');
  t.deepEqual(judge([view('n1', 5, apple), view('n2', 5)]), { state: 'damaged', outliers: [] });
});

test('a replica is late if it has not seen what existed a while ago', (t) => {
  const apple = written(3, 'apple');
  const before = [view('n1', 3, apple), view('n2', 2)];
  t.deepEqual(laggingNodes(before, [view('n1', 9), view('n2', 2)]), ['n2']);
  t.deepEqual(laggingNodes(before, [view('n1', 9), view('n2', 8)]), []);
});
