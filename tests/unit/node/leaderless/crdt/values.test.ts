/**
 * Goal: writes and reads of a leaderless key have the semantics of its bucket's kind. Method: two replicas are
 * partitioned, and then merge.
 */
import test from '#ava';
import type { BucketId } from '../../../../../src/base/index.js';
import {
  type CausalContext,
  contextAfterWrite,
  contextOf,
  encodeCausalContext,
  encodeContextAfter,
} from '../../../../../src/node/leaderless/crdt/causal-context.js';
import { type CrdtObject, emptyObject } from '../../../../../src/node/leaderless/crdt/crdt-object.js';
import { contains, type ReadView, readViewOf } from '../../../../../src/node/leaderless/crdt/read-view.js';
import {
  isRefusal,
  type LocalWriteResult,
  ReplicaState,
} from '../../../../../src/node/leaderless/replicas/replica-state.js';
import { noSharedBuckets } from '../../../../../src/node/leaderless/replicas/shared-buckets.js';
import { collectableRule, type StabilityReport } from '../../../../../src/node/leaderless/replicas/tombstone-rule.js';
import { type MergeKind, OperationKind } from '../../../../../src/protocol/wire/index.js';

const { Put, Delete, Touch, Increment, Add, Remove, Enable, Disable } = OperationKind;
const key = { bucketId: 1 as BucketId, key: Buffer.from('k') };
let nowMs = 1000;

type More = {
  readonly field?: string;
  readonly expiresAtMs?: number;
  readonly context?: CausalContext;
  readonly maxBytes?: number;
};

/** One node's replica of a key. */
class Side {
  private object: CrdtObject = emptyObject;
  readonly copy: ReplicaState;

  constructor(
    private readonly merge: MergeKind,
    actor: number,
  ) {
    const put = (_: unknown, object: CrdtObject): CrdtObject => {
      this.object = object;
      return object;
    };
    this.copy = new ReplicaState(
      { find: () => this.object, put, shared: noSharedBuckets },
      { record: () => {}, clear: () => {} },
      actor,
    );
  }

  try(kind: OperationKind, value: string | Buffer = '', more: More = {}): ReturnType<ReplicaState['write']> {
    const { field = '', expiresAtMs = 0, context, maxBytes = 1e6 } = more;
    const change = { kind, field, value: Buffer.from(value), expiresAtMs, context, maxBytes };
    return this.copy.write(key, this.merge, change, nowMs, ++nowMs * 1000);
  }

  do(kind: OperationKind, value: string | Buffer = '', more: More = {}): LocalWriteResult {
    const written = this.try(kind, value, more);
    if (isRefusal(written)) throw new Error(written.message);
    return written;
  }

  refusal(kind: OperationKind, value = '', more: More = {}): string | undefined {
    const written = this.try(kind, value, more);
    return isRefusal(written) ? `${written.code}: ${written.message}` : undefined;
  }

  /** Sends this side's state to the other side. */
  tell(other: Side): void {
    const { clock } = this.copy;
    const dots = [...clock.ranges()].flatMap(([actor, first, last]) =>
      Array.from({ length: last - first + 1 }, (_, at) => [actor, first + at]).flat(),
    );
    other.copy.mergeUpdateBatch({ seenDots: clock.base, items: [{ key, dots, object: this.object }] });
  }

  get context(): CausalContext {
    return contextOf(this.object, this.copy.seenDotsOf(key));
  }

  view(field = ''): ReadView {
    return readViewOf(this.object, this.merge, field, nowMs);
  }

  get(field = ''): string | undefined {
    const { hasValue, value } = this.view(field);
    return hasValue ? value.toString() : undefined;
  }

  has(member: string): boolean {
    return contains(this.object, '', Buffer.from(member), nowMs);
  }

  get marks(): number {
    return this.object.entries.filter(({ isDeleted }) => isDeleted).length;
  }

  get isEmpty(): boolean {
    return this.object.entries.length === 0 && this.object.context.size === 0;
  }
}

function sides(merge: MergeKind): [Side, Side] {
  return [new Side(merge, 11), new Side(merge, 22)];
}

function meet(one: Side, other: Side): void {
  one.tell(other);
  other.tell(one);
}

test('siblings: both sides of a partition keep their value, and a writer that has read both replaces both', (t) => {
  const [a, b] = sides('siblings');
  a.do(Put, 'one');
  b.do(Put, 'two');
  meet(a, b);
  t.deepEqual(a.view().values.map(String).sort(), ['one', 'two']);
  t.deepEqual(a.view(), b.view());
  a.do(Put, 'both', { context: b.context });
  meet(a, b);
  t.is(b.get(), 'both');
  t.deepEqual(b.view().values, []);
});

test('siblings: a writer that continues from its own write keeps the values it has not seen', (t) => {
  const [a, b] = sides('siblings');
  a.do(Put, 'of another');
  const mine = a.do(Put, 'mine', { context: b.context });
  t.is(a.view().values.length, 2);
  a.do(Put, 'mine again', { context: contextAfterWrite(undefined, mine) });
  t.deepEqual(a.view().values.map(String).sort(), ['mine again', 'of another']);
});

test('siblings: a context that was read elsewhere replaces values that have not arrived yet', (t) => {
  const [a, b] = sides('siblings');
  b.do(Put, 'old');
  a.do(Put, 'new', { context: b.context });
  meet(a, b);
  t.is(a.get(), 'new');
  t.deepEqual(a.view().values, []);
});

test('siblings: the same value written twice is one, and can be touched', (t) => {
  const [a, b] = sides('siblings');
  a.do(Put, 'same');
  b.do(Put, 'same');
  meet(a, b);
  t.deepEqual(a.view().values, []);
  a.do(Touch, '', { expiresAtMs: nowMs + 50 });
  t.is(a.view().expiresAtMs > 0, true);
  b.do(Put, 'other');
  meet(a, b);
  t.regex(
    a.refusal(Touch, '', { expiresAtMs: nowMs + 50 }) ?? '',
    /^CONFLICT: cannot change the TTL of a key with 2 siblings/,
  );
  t.false(new Side('siblings', 1).do(Touch).existed);
});

test('siblings: their number and their total size are limited', (t) => {
  const [a, b] = sides('siblings');
  const { context } = b;
  for (let at = 0; at < 64; at++) a.do(Put, `${at}`, { context });
  t.regex(a.refusal(Put, 'one more', { context }) ?? '', /^CONFLICT: the key has reached the limit of 64 siblings/);
  a.do(Put, 'settled');
  t.is(a.get(), 'settled');
  t.regex(a.refusal(Put, 'x'.repeat(200), { maxBytes: 100 }) ?? '', /^TOO_LARGE/);
  t.regex(
    a.refusal(Put, 'x'.repeat(60), { maxBytes: 100, context }) ?? '',
    /^CONFLICT: the siblings of the key would exceed 100 bytes/,
  );
});

test('newest: the later write wins, a deletion as well', (t) => {
  const [a, b] = sides('newest');
  a.do(Put, 'first');
  b.do(Put, 'second');
  meet(a, b);
  t.deepEqual([a.get(), b.get()], ['second', 'second']);
  a.do(Put, 'before');
  b.do(Delete);
  meet(a, b);
  t.deepEqual([a.get(), b.get()], [undefined, undefined]);
});

test("newest: a writer that has seen a value writes a newer one, whatever its node's clock shows", (t) => {
  const [a, b] = sides('newest');
  b.do(Put, 'seen');
  const change = {
    kind: Put,
    field: '',
    value: Buffer.from('next'),
    expiresAtMs: 0,
    context: b.context,
    maxBytes: 1e6,
  };
  t.false(isRefusal(a.copy.write(key, 'newest', change, nowMs, nowMs * 1000 - 30_000_000)));
  meet(a, b);
  t.deepEqual([a.get(), b.get()], ['next', 'next']);
  const ofWrongClock = { ...b.context, newestUs: (nowMs + 70_000) * 1000 };
  const [entry] = a.do(Put, 'x', { context: ofWrongClock }).object.entries;
  t.true((entry?.timeUs ?? 0) > ofWrongClock.newestUs);
  const madeUp = { ...b.context, newestUs: (nowMs + 400 * 86_400_000) * 1000 };
  t.is(
    a.refusal(Put, 'x', { context: madeUp }),
    'BAD_REQUEST: the causal context has a timestamp 34560000 s in the future; read the key again, and check the clocks of the nodes',
  );
});

test('counter: a deletion removes the increments it saw, and concurrent ones stay', (t) => {
  const [a, b] = sides('counter');
  a.do(Increment, '10');
  meet(a, b);
  b.do(Delete);
  t.is(a.do(Increment, '1').total, 11);
  meet(a, b);
  t.deepEqual([a.get(), b.get()], ['1', '1']);
  t.is(a.do(Increment, '2').total, 3);
  const { context } = a;
  a.do(Increment, '5');
  b.do(Delete, '', { context });
  meet(a, b);
  t.deepEqual([a.get(), b.get()], ['5', '5']);
  t.regex(a.refusal(Increment, String(Number.MAX_SAFE_INTEGER)) ?? '', /outside the range from -2\^53 to 2\^53/);
  t.regex(a.refusal(Put, '1') ?? '', /merge setting counter supports only these writes: incr and del/);
});

test('set: members may be binary, and may expire', (t) => {
  const [a, b] = sides('set');
  a.do(Add, Buffer.from([0xff]));
  a.do(Add, 'é');
  b.do(Add, 'short', { expiresAtMs: nowMs + 5 });
  meet(a, b);
  t.deepEqual(JSON.parse(a.get() ?? ''), ['short', 'é', { base64: '/w==' }]);
  t.deepEqual(a.view().values.at(-1), Buffer.from([0xff]));
  t.true(a.has('short'));
  nowMs += 10;
  t.false(a.has('short'));
  a.do(Add, 'é');
  b.do(Remove, 'é');
  meet(a, b);
  t.true(b.has('é'), 'what is added again while another side removes it stays');
  t.is(a.do(Remove, 'never there').dots.length, 0);
});

test('flag: off is a valid result, and stores nothing', (t) => {
  const [a, b] = sides('flag');
  t.deepEqual([a.get(), a.view().found], ['false', false]);
  a.do(Enable);
  meet(a, b);
  t.deepEqual([b.get(), b.view().found], ['true', true]);
  a.do(Enable);
  b.do(Disable);
  meet(a, b);
  t.is(b.get(), 'true', 'on wins');
  a.do(Disable);
  meet(a, b);
  t.deepEqual([a.get(), a.isEmpty, b.isEmpty], ['false', true, true]);
});

test('map: a field keeps the type of its first write until it is put or deleted', (t) => {
  const [a, b] = sides('map');
  a.do(Increment, '2', { field: 'n' });
  t.regex(
    a.refusal(Add, 'x', { field: 'n' }) ?? '',
    /^BAD_REQUEST: field n holds a counter, not a set: delete it first/,
  );
  b.do(Add, 'x', { field: 'n' });
  meet(a, b);
  t.deepEqual([a.get(), b.get()], ['{"n":2}', '{"n":2}'], 'both sides show the same one');
  b.do(Put, 'text', { field: 'n' });
  b.do(Enable, '', { field: 'f' });
  meet(a, b);
  t.deepEqual(JSON.parse(a.get() ?? ''), { n: 'text', f: true });
  t.is(a.get('f'), 'true');
  t.is(a.get('none'), undefined);
  a.do(Delete);
  meet(a, b);
  t.is(b.get(), undefined);
  t.regex(a.refusal(Put, 'x') ?? '', /each with a field/);
  t.regex(a.refusal(Put, 'x', { field: '\xff' }) ?? '', /must be valid UTF-8/);
  t.regex(a.refusal(Put, 'x', { field: 'f'.repeat(1025) }) ?? '', /at most 1024 bytes/);
  t.regex(new Side('set', 1).refusal(Add, 'x', { field: 'f' }) ?? '', /a field requires a bucket of maps/);
});

test('pitfall 41: a tombstone stays until every node has reported that no older write can arrive', (t) => {
  const [a, b] = sides('newest');
  a.do(Put, 'old');
  meet(a, b);
  a.do(Delete);
  const told = (side: Side, untilMs: number, sinceMs = 0): StabilityReport => ({
    untilUs: untilMs * 1000,
    sinceUs: sinceMs * 1000,
    clock: side.copy.clock,
  });
  const goes = (all: readonly StabilityReport[]): boolean => {
    a.copy.compact(key, nowMs, collectableRule(a.copy.clock, all));
    return a.marks === 0;
  };
  const later = nowMs + 1;
  t.false(goes([]));
  t.false(goes([told(a, later), told(b, later)]), 'the other one has not had the deletion');
  meet(a, b);
  t.false(goes([told(a, later), told(b, nowMs - 1)]), 'the other one may write something older yet');
  t.false(goes([told(a, later), told(b, later, later + 1)]), 'what the other one lost in a crash may be on its way');
  const idle = { untilUs: later * 1000, sinceUs: 0, clock: undefined };
  t.true(goes([told(a, later), told(b, later), idle]));
  t.true(a.isEmpty);
  a.tell(b);
  t.true(b.isEmpty, 'whoever hears of it forgets it too');
});

test('a filled replica adopts a clock once it has all that its source had at the last range', (t) => {
  const [from, into] = sides('flag');
  const writer = new Side('flag', 33);
  const first = writer.do(Enable);
  const second = writer.do(Enable);
  const late = { seenDots: new Map(), items: [{ key, dots: first.dots, object: first.object }] };
  from.copy.mergeUpdateBatch({ seenDots: new Map(), items: [{ key, dots: second.dots, object: second.object }] });
  const clock = from.copy.clock.copy();
  into.copy.fullSync = { seenDots: clock.base, isDone: () => true };
  // From now on the source's clock implies that the first write was replaced, but its object does not.
  from.copy.mergeUpdateBatch({
    seenDots: writer.copy.clock.base,
    items: [{ key, dots: first.dots, object: second.object }],
  });
  const { object } = from.do(Enable);
  into.copy.mergeSyncRange(from.copy.clock.base, [{ key, dots: [], object }], []);
  t.false(into.copy.adoptClock(clock));
  from.tell(into);
  t.true(into.copy.adoptClock(clock));
  into.copy.mergeUpdateBatch(late);
  into.do(Disable);
  t.is(into.get(), 'false');
  t.true(into.isEmpty);
});

test('the context of a write is the same whether it is built at once or encoded in between', (t) => {
  for (const [merge, kind] of [
    ['siblings', Put],
    ['newest', Put],
    ['newest', Delete],
    ['set', Add],
    ['counter', Increment],
  ] as const) {
    const [a] = sides(merge);
    for (const given of [undefined, a.context]) {
      const written = a.do(kind, '1', given === undefined ? {} : { context: given });
      const slowly = encodeCausalContext(contextAfterWrite(given, written), key);
      t.deepEqual(encodeContextAfter(given, written, key), slowly, `${merge}, ${kind}`);
    }
  }
});
