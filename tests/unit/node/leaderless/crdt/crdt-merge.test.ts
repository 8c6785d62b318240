/**
 * Goal: CRDT merges give the same result in any order, and malformed bytes are refused. Method: three replicas reach
 * their objects by random writes and exchanges, for every kind of bucket. The encodings are tested intact, truncated
 * and corrupted.
 */
import test, { type ExecutionContext } from '#ava';
import {
  type BucketId,
  ByteWriter,
  type ErrorCode,
  isRingraftError,
  type ShardId,
} from '../../../../../src/base/index.js';
import {
  contextOf,
  decodeCausalContext,
  encodeCausalContext,
} from '../../../../../src/node/leaderless/crdt/causal-context.js';
import {
  type CrdtObject,
  decodeObject,
  emptyObject,
  encodeObject,
  mergeObjects,
} from '../../../../../src/node/leaderless/crdt/crdt-object.js';
import { NodeClock } from '../../../../../src/node/leaderless/crdt/node-clock.js';
import { recordReaderOf } from '../../../../../src/node/leaderless/crdt/record-reader.js';
import {
  emptyVector,
  joinVectors,
  type VersionVector,
} from '../../../../../src/node/leaderless/crdt/version-vector.js';
import { keyNameOf } from '../../../../../src/node/leaderless/replicas/object-key.js';
import { ReplicaState } from '../../../../../src/node/leaderless/replicas/replica-state.js';
import { noSharedBuckets } from '../../../../../src/node/leaderless/replicas/shared-buckets.js';
import {
  encodeUpdateBatch,
  readUpdateBatch,
  type UpdateBatch,
} from '../../../../../src/node/leaderless/replicas/update-batch.js';
import { type MergeKind, mergeKinds } from '../../../../../src/protocol/wire/index.js';
import { fc } from '../../../../support/fast-check.js';
import { drawOperation } from '../model/writes.js';

const key = { bucketId: 1 as BucketId, key: Buffer.from('cart') };

/** A replica's object for the key, and the dots that it has seen. */
type State = { readonly object: CrdtObject; readonly seen: VersionVector };

/** Each step names the replica that writes or merges, the other replica, and a random number. */
const steps = fc.array(fc.tuple(fc.nat(2), fc.nat(2), fc.integer({ min: 0, max: 0xffff_ffff })), { maxLength: 25 });

function statesAfter(merge: MergeKind, all: readonly (readonly [number, number, number])[]): [State, State, State] {
  const copies = [1, 2, 3].map((actor) => {
    const objects = new Map<string, CrdtObject>();
    const put = (at: typeof key, object: CrdtObject): CrdtObject => {
      objects.set(keyNameOf(at), object);
      return object;
    };
    const find = (at: typeof key): CrdtObject => objects.get(keyNameOf(at)) ?? emptyObject;
    return new ReplicaState({ find, put, shared: noSharedBuckets }, { record: () => {}, clear: () => {} }, actor);
  });
  const stateOf = (copy: ReplicaState): State => ({
    object: copy['objects'].find(key),
    seen: copy.seenDotsOf(key),
  });
  for (const [at, [from, to, drawn]] of all.entries()) {
    const [copy, other] = [copies[from] as ReplicaState, copies[to] as ReplicaState];
    if (copy === other) {
      let state = drawn;
      const random = { nextU32: () => (state = Math.imul(state ^ (state >>> 13), 0x5bd1_e995) >>> 0) };
      const operation = drawOperation(random, merge, () => String(at));
      copy.write(
        key,
        merge,
        { ...operation, expiresAtMs: 0, context: undefined, maxBytes: 1e6 },
        1000,
        1 + (drawn % 5),
      );
    } else {
      const { object, seen: seenDots } = stateOf(copy);
      const dots = object.entries.flatMap(({ actor, number }) => [actor, number]);
      other.mergeUpdateBatch({ seenDots, items: [{ key, dots, object }] });
    }
  }
  return copies.map(stateOf) as [State, State, State];
}

const both = (one: State, other: State): State => ({
  object: mergeObjects(one.object, one.seen, other.object, other.seen),
  seen: joinVectors(one.seen, other.seen),
});

const shownBy = ({ object }: State): string =>
  object.entries
    .map(({ actor, number, field, member, isDeleted }) => [actor, number, field, member, isDeleted])
    .join(' ');

for (const merge of mergeKinds) {
  test(`${merge}: merging is commutative, associative and idempotent`, async (t) => {
    await fc.assert(
      fc.property(steps, (all) => {
        const [a, b, c] = statesAfter(merge, all);
        t.is(shownBy(both(a, b)), shownBy(both(b, a)));
        t.is(shownBy(both(both(a, b), c)), shownBy(both(a, both(b, c))));
        t.is(shownBy(both(a, a)), shownBy(a));
        t.is(shownBy(both(both(a, b), b)), shownBy(both(a, b)));
      }),
      { numRuns: 400 },
    );
  });
}

const states = fc.tuple(fc.constantFrom(...mergeKinds), steps).map(([merge, all]) => statesAfter(merge, all)[0]);

/**
 * Checks that every prefix of the encoding is refused, and that changed bytes either decode or are refused as corrupt.
 */
function checkDamage(
  t: ExecutionContext,
  bytes: Buffer,
  code: ErrorCode,
  decode: (bytes: Buffer) => unknown,
  change: number,
): void {
  const isRefused = (damaged: Buffer): boolean => {
    try {
      decode(damaged);
      return false;
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      t.is(error.code, code);
      return true;
    }
  };
  for (let length = 0; length < bytes.length; length++)
    t.true(isRefused(bytes.subarray(0, length)), `cut at ${length}`);
  const changed = Buffer.from(bytes);
  const at = change % bytes.length;
  changed[at] = (changed[at] as number) ^ (1 + ((change >>> 8) % 255));
  isRefused(changed);
}

const damage = fc.integer({ min: 0, max: 0x7fff_ffff });

test('objects round-trip, and truncated ones are refused', async (t) => {
  await fc.assert(
    fc.property(states, damage, ({ object }, change) => {
      const bytes = encodeObject({ entries: object.entries, context: object.context });
      const { entries, context } = decodeObject(bytes);
      t.deepEqual({ entries, context }, { entries: object.entries, context: object.context });
      checkDamage(t, bytes, 'CORRUPT', decodeObject, change);
    }),
  );
});

test('update batches, clocks and response contexts round-trip, and truncated ones are refused', async (t) => {
  await fc.assert(
    fc.property(states, damage, ({ object, seen: seenDots }, change) => {
      const dots = object.entries.flatMap(({ actor, number }) => [actor, number]);
      const parcel: UpdateBatch = {
        shardId: 7 as ShardId,
        seenDots,
        items: [
          { key, dots, object },
          { key, dots, object: undefined },
        ],
      };
      const bytes = encodeUpdateBatch(parcel);
      const read = (from: Buffer): UpdateBatch => readUpdateBatch(recordReaderOf(from));
      t.deepEqual(encodeUpdateBatch(read(bytes)), bytes);
      checkDamage(t, bytes, 'CORRUPT', read, change);

      const told = contextOf(object, seenDots);
      const writer = new ByteWriter();
      told.dots.write(writer);
      const clock = writer.finish();
      t.true(NodeClock.read(recordReaderOf(clock)).includes(told.dots));
      checkDamage(t, clock, 'CORRUPT', (from) => NodeClock.read(recordReaderOf(from)), change);

      const context = encodeCausalContext(told, key);
      t.deepEqual(encodeCausalContext(decodeCausalContext(context, key), key), context);
      checkDamage(t, context, 'BAD_REQUEST', (from) => decodeCausalContext(from, key), change);
      t.throws(() => decodeCausalContext(context, { ...key, key: Buffer.from('other') }), {
        message: /invalid causal context for this key/,
      });
    }),
    { numRuns: 60 },
  );
});

test('many dots of one actor take two bytes each in an update batch, whatever comes between them', (t) => {
  const sizeWith = (dots: readonly number[]): number => {
    const bytes = encodeUpdateBatch({
      shardId: 7 as ShardId,
      seenDots: emptyVector,
      items: [{ key, dots, object: undefined }],
    });
    t.deepEqual(readUpdateBatch(recordReaderOf(bytes)).items[0]?.dots, dots);
    return bytes.length;
  };
  const [actor, other] = [2 ** 53 - 1, 5];
  t.is(sizeWith([actor, 1, actor, 2, actor, 100, actor, 101]) - sizeWith([actor, 1]), 6);
  sizeWith([actor, 9, actor, 4, other, 4, other, 5, actor, 10, actor, 10]);
});

test('the work of decoding is bounded by the size of the input', async (t) => {
  const readers = [
    decodeObject,
    (from: Buffer) => readUpdateBatch(recordReaderOf(from)),
    (from: Buffer) => NodeClock.read(recordReaderOf(from)),
  ];
  await fc.assert(
    fc.property(fc.uint8Array({ maxLength: 200 }), (some) => {
      for (const read of readers) {
        try {
          read(Buffer.from(some));
        } catch (error) {
          t.true(isRingraftError(error, 'CORRUPT'), String(error));
        }
      }
    }),
    { numRuns: 3000 },
  );
  // A count that the remaining bytes cannot hold is refused before anything is allocated.
  for (const start of [[1, 0], [1]]) {
    const huge = Buffer.from([...start, 0xff, 0xff, 0xff, 0xff, 0x7f, ...new Array(64).fill(0)]);
    t.throws(() => decodeObject(huge), { code: 'CORRUPT' });
  }
});
