/**
 * Goal: a replica that lost a value does not cause its deletion elsewhere, and one that missed a deletion does not
 * resurrect the value.
 * Method: replica states that the test constructs.
 */
import test from '#ava';
import {
  type ReplicaObject,
  withoutContradictions,
} from '../../../../../src/node/leaderless/coordinator/contradictions.js';
import { blankEntry, type CrdtEntry, EntryKind } from '../../../../../src/node/leaderless/crdt/entry.js';

const nowMs = 1_700_000_000_000;
const apple: CrdtEntry = { ...blankEntry, kind: EntryKind.Value, actor: 7, number: 3, value: Buffer.from('apple') };

const shown = (seen: number, ...entries: readonly CrdtEntry[]): ReplicaObject => ({
  seenDots: new Map([[7, seen]]),
  object: { entries, context: new Map() },
  isComplete: true,
});

test('a value that a replica lost counts as unseen there, once another replica shows that nothing deleted it', (t) => {
  const [good, odd] = [shown(5, apple), shown(5)];
  const [first, second] = withoutContradictions([good, odd], nowMs);
  t.is(first, good);
  t.deepEqual(second?.seenDots, new Map());
});

test('a deletion, a write in flight, and a replica that is being filled are trusted', (t) => {
  const over = { ...apple, expiresAtMs: nowMs + 1000 };
  for (const all of [
    [shown(3, apple), shown(4)],
    [shown(3, apple), shown(2)],
    [shown(5, over), shown(5)],
    [shown(5, apple), { ...shown(5), isComplete: false }],
    [{ ...shown(5, apple), isComplete: false }, shown(5)],
  ]) {
    t.is(withoutContradictions(all, nowMs), all);
  }
});
