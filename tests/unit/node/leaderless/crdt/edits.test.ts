/** Goal: an edit does what its changes would do one by one, as a whole, at a cost in proportion to its size. Method: the rules alone, without a node. */
import test from '#ava';
import { type BucketId, emptyBytes } from '../../../../../src/base/index.js';
import { withoutContradictions } from '../../../../../src/node/leaderless/coordinator/contradictions.js';
import { type CausalContext, contextOf } from '../../../../../src/node/leaderless/crdt/causal-context.js';
import { applyChangeTo, type CrdtObjectChange } from '../../../../../src/node/leaderless/crdt/changes.js';
import {
  type CrdtObject,
  decodeObject,
  emptyObject,
  encodeObject,
  hasSameEntries,
  mergeObjects,
} from '../../../../../src/node/leaderless/crdt/crdt-object.js';
import { groupEditsByField } from '../../../../../src/node/leaderless/crdt/edits.js';
import { readViewOf } from '../../../../../src/node/leaderless/crdt/read-view.js';
import { emptyVector } from '../../../../../src/node/leaderless/crdt/version-vector.js';
import { ReplicaState } from '../../../../../src/node/leaderless/replicas/replica-state.js';
import {
  decodeEdit,
  type EditPart,
  encodeEdit,
  isEditRepeatable,
  type MergeKind,
  maxEditItems,
  OperationKind,
} from '../../../../../src/protocol/wire/index.js';
import { fc } from '../../../../support/fast-check.js';

const { Put, Delete, Increment, Add, Remove, Enable, Disable, Edit } = OperationKind;
/** The size limit of a key with the default `max_payload`. */
const maxBytes = 261_888;

const bucketId = 1 as BucketId;

const part = (kind: OperationKind, field: string, values: readonly string[] = []): EditPart => ({
  kind,
  field: Buffer.from(field),
  values: values.map((value) => Buffer.from(value)),
});

const names = (count: number, stem: string): string[] => Array.from({ length: count }, (_, at) => `${stem}${at}`);

class Key {
  private events = 0;

  constructor(
    private readonly merge: MergeKind,
    public object = emptyObject,
    private readonly actor = 7,
  ) {}

  /** Returns the code of a refusal. */
  write(some: Partial<CrdtObjectChange> & Pick<CrdtObjectChange, 'kind'>): string | undefined {
    const change = { field: '', value: emptyBytes, expiresAtMs: 0, context: undefined, maxBytes, ...some };
    const event = { actor: this.actor, counter: ++this.events, timeUs: this.events };
    const done = applyChangeTo(this.object, emptyVector, this.merge, change, event, 1);
    if ('code' in done) return done.code;
    // Decoding refuses entries that are out of order.
    this.object = decodeObject(encodeObject(done.object));
    return undefined;
  }

  edit(parts: readonly EditPart[], context?: CausalContext): string | undefined {
    return this.write({
      kind: Edit,
      context,
      edits: groupEditsByField(decodeEdit(encodeEdit(parts)), this.merge, emptyBytes),
    });
  }

  get value(): unknown {
    const view = readViewOf(this.object, this.merge, '', 1);
    return view.found ? JSON.parse(view.value.toString()) : undefined;
  }
}

const partsOf = (field: string, ...kinds: OperationKind[]) =>
  fc.tuple(fc.constantFrom(Delete, ...kinds), fc.subarray(['1', '2', '3'], { minLength: 1 })).map(([kind, values]) => {
    const count = kind === Add || kind === Remove ? values.length : Number(kind === Put || kind === Increment);
    return part(kind, field, values.slice(0, count));
  });

test('edits of a map leave what the same changes leave one by one', async (t) => {
  const parts = fc.tuple(
    partsOf('name', Put),
    partsOf('visits', Increment, Increment),
    partsOf('tags', Add, Add, Remove),
    partsOf('open', Enable, Disable),
  );
  const edits = fc.array(
    parts.chain((all) => fc.shuffledSubarray(all)),
    { maxLength: 8 },
  );
  await fc.assert(
    fc.property(edits, (all) => {
      const [together, apart] = [new Key('map'), new Key('map')];
      for (const edit of all) {
        t.is(together.edit(edit), undefined);
        for (const { kind, field, values } of edit) {
          for (const value of values.length > 0 ? values : [emptyBytes])
            apart.write({ kind, field: field.toString(), value });
        }
        t.deepEqual(together.value, apart.value);
      }
    }),
  );
});

test('an edit with one change that does not fit changes nothing', (t) => {
  const key = new Key('map');
  key.edit([part(Put, 'name', ['Anna'])]);
  t.is(key.edit([part(Put, 'city', ['Oslo']), part(Increment, 'name', ['1'])]), 'BAD_REQUEST');
  t.is(key.edit([part(Delete, 'name'), part(Put, 'photo', ['x'.repeat(maxBytes)])]), 'TOO_LARGE');
  t.deepEqual(key.value, { name: 'Anna' });
});

test('an edit that contradicts itself, or its bucket, is refused with the reason', (t) => {
  const refusals: readonly (readonly [MergeKind, readonly EditPart[], RegExp])[] = [
    ['map', [part(Put, 'a', ['1']), part(Delete, 'a')], /cannot change field "a" twice/],
    ['map', [part(Add, 'a', ['1']), part(Enable, 'a')], /cannot change field "a" twice/],
    ['map', [part(Delete, '')], /requires a field/],
    ['map', [part(Increment, 'a', ['1.5'])], /must be an integer/],
    ['set', [part(Add, '', ['x', 'y']), part(Remove, '', ['y'])], /cannot both add and remove member "y"/],
    ['set', [part(Delete, '')], /add and remove/],
    ['counter', [], /requires a bucket of sets or maps/],
  ];
  for (const [merge, parts, message] of refusals)
    t.throws(() => new Key(merge).edit(parts), { code: 'BAD_REQUEST', message });
  t.is(new Key('set').edit([part(Add, 'field', ['x'])]), 'BAD_REQUEST');
});

test('an encoded edit that is truncated, too long, or has too many items is refused', (t) => {
  const whole = encodeEdit([part(Add, 'tags', ['a', '']), part(Put, 'name', ['Anna'])]);
  for (let length = 0; length < whole.length; length++) {
    t.throws(() => decodeEdit(whole.subarray(0, length)), { code: 'BAD_REQUEST' });
  }
  t.throws(() => decodeEdit(Buffer.concat([whole, Buffer.of(0)])), { code: 'BAD_REQUEST' });
  t.throws(() => decodeEdit(encodeEdit([part(Put, 'name')])), { code: 'BAD_REQUEST' });
  const many = encodeEdit([part(Add, '')]);
  many.writeUInt32BE(maxEditItems + 1, many.length - 4);
  t.throws(() => decodeEdit(many), { code: 'TOO_LARGE' });
});

test('replicas that removed different members of one edit differ, and merge', (t) => {
  const first = new Key('set');
  first.edit([part(Add, '', ['a', 'b', 'c'])]);
  const [one, other] = [new Key('set', first.object, 8), new Key('set', first.object, 9)];
  one.edit([part(Remove, '', ['b'])]);
  other.edit([part(Remove, '', ['c'])]);
  t.false(hasSameEntries(one.object, other.object));
  t.deepEqual(new Key('set', mergeObjects(one.object, emptyVector, other.object, emptyVector)).value, ['a']);
});

test('a set of 10,000 short members fits into a key, and four such concurrent sets into a message', (t) => {
  const key = new Key('set');
  t.is(key.edit([part(Add, '', names(10_000, 'user-'))]), undefined);
  t.is((key.value as unknown[]).length, 10_000);
  t.true(encodeObject(key.object).length < maxBytes);
  t.is(key.edit([part(Add, '', names(1000, 'more-'))]), 'TOO_LARGE');
});

test('a key that merged beyond its limit takes an edit that makes it smaller', (t) => {
  const [one, other] = [new Key('set'), new Key('set', emptyObject, 8)];
  one.edit([part(Add, '', names(10_000, 'a'))]);
  other.edit([part(Add, '', names(10_000, 'b'))]);
  one.object = mergeObjects(one.object, emptyVector, other.object, emptyVector);
  t.is(one.edit([part(Add, '', ['new'])]), 'TOO_LARGE');
  t.is(one.edit([part(Add, '', ['new']), part(Remove, '', ['a1', 'b1'])]), undefined);
});

test('only a small edit without an increment is sent again', (t) => {
  const edits = [part(Add, '', ['a', 'b']), part(Increment, 'n', ['1']), part(Add, '', names(1000, 'm'))];
  t.deepEqual(
    edits.map((one) => isEditRepeatable(encodeEdit([one]))),
    [true, false, false],
  );
});

/** How often `work` reads a property of one of the object's entries. */
function entryReads({ entries, context }: CrdtObject, work: (object: CrdtObject) => void): number {
  let reads = 0;
  const get = (entry: object, name: string | symbol): unknown => {
    reads++;
    return Reflect.get(entry, name);
  };
  work({ entries: entries.map((entry) => new Proxy<typeof entry>(entry, { get })), context });
  return reads;
}

const largeWork: Readonly<Record<string, (object: CrdtObject, fields: readonly string[]) => void>> = {
  'an edit of every field': (object, fields) =>
    new Key('map', object, 8).edit(
      fields.map((field) => part(Delete, field)),
      contextOf(object, emptyVector),
    ),
  'the deletion of the map': (object) => new Key('map', object, 8).write({ kind: Delete }),
  'the deletion with a context': (object) =>
    new Key('map', object, 8).write({ kind: Delete, context: contextOf(object, emptyVector) }),
  'the merge of a mirror': (object) => {
    const shared = new Map([[bucketId, 'always' as const]]);
    const copy = new ReplicaState(
      { find: () => object, put: (_, kept) => kept, shared },
      { record: () => {}, clear: () => {} },
      8,
    );
    copy.mergeRemote(
      { bucketId, key: Buffer.from('k') },
      { entries: object.entries.slice(1), context: new Map([[7, 1]]) },
      1,
    );
  },
  'a read': (object) => new Key('map', object).value,
  'the search for contradictions': (object) => {
    const view = { object, seenDots: new Map([[7, 1]]), isComplete: true };
    withoutContradictions([view, { ...view, object: { ...object, entries: object.entries.slice(0, -1) } }], 1);
  },
};

for (const [what, work] of Object.entries(largeWork)) {
  test(`in a map of ten times the fields, ${what} costs at most 20 times as much`, (t) => {
    const [usual = 0, large = 0] = [100, 1000].map((count) => {
      const [key, fields] = [new Key('map'), names(count, 'f')];
      key.edit(fields.map((field, at) => part(at % 2 === 0 ? Put : Increment, field, ['1'])));
      return entryReads(key.object, (object) => work(object, fields));
    });
    t.true(usual > 0 && large <= 20 * usual, `${usual} and ${large} reads of entries`);
  });
}
