/** Goal: a bucket command does what it says, and an invalid one is refused with a code and a message that say why. */
import test from '#ava';
import { bucketId, isRingraftError, newestFeatureLevel } from '../../../../../src/base/index.js';
import {
  configureBucket,
  createBucket,
  removeBucket,
  renameBucket,
  replaceWithEmptyBuckets,
} from '../../../../../src/node/cluster/commands/bucket-commands.js';
import { applyChange } from '../../../../../src/node/cluster/map/map-changes.js';
import type { ChangeDraft } from '../../../../../src/node/cluster/map/map-keeper.js';
import type { ClusterMap, MapBucket, RequestedBucketSettings } from '../../../../../src/protocol/wire/index.js';
import { aBucket } from '../../../../support/builders/maps.js';
import { aMap, n1, n2, n3 } from '../fake-system.js';

const refusal = (run: () => unknown): string => {
  try {
    return `done: ${JSON.stringify(run())}`;
  } catch (error) {
    return isRingraftError(error) ? error.code : String(error);
  }
};

/** The map after applying the draft, which must be defined. */
function after(map: ClusterMap, draft: ChangeDraft | undefined): ClusterMap {
  if (draft === undefined) throw new Error('no change');
  return applyChange(map, { ...draft, epoch: map.epoch + 1, atMs: 0 });
}

test('createBucket: a new id above all earlier ones, the given settings, and a change that describes it', (t) => {
  const marks = aMap(1, [n1, n2, n3], { removedBuckets: [[9, 9]] });
  const draft = createBucket(marks, { op: 'createBucket', name: 'old', cacheShare: 0.5 });
  t.is(draft.summary, 'bucket old (10): cacheShare=0.5');
  const next = after(marks, draft);
  t.deepEqual(next.buckets[1], aBucket({ id: bucketId(10), name: 'old', cacheShare: 0.5 }));
  t.is(
    refusal(() => createBucket(next, { op: 'createBucket', name: 'old' })),
    'CONFLICT',
  );
  for (const name of ['', 'a.b', 'x'.repeat(64), 'a b', '*'])
    t.is(
      refusal(() => createBucket(next, { op: 'createBucket', name })),
      'BAD_REQUEST',
      name,
    );
});

test('changes can be announced, but not for leaderless buckets', (t) => {
  const quiet = aMap(1, [n1, n2, n3], { level: newestFeatureLevel });
  const create = { op: 'createBucket', name: 'loud', announce: true } as const;
  const configure = { op: 'configureBucket', name: 'default', announce: true } as const;
  t.is(configureBucket(quiet, { ...configure, announce: false }), undefined, 'none is announced anyway');

  const map = after(quiet, createBucket(quiet, create));
  t.true(map.buckets.at(-1)?.announce);
  t.true(after(map, configureBucket(map, configure)).buckets[0]?.announce);
  const off = after(map, configureBucket(map, { op: 'configureBucket', name: 'loud', announce: false }));
  t.false('announce' in (off.buckets.at(-1) as MapBucket));
  const kept = after(map, configureBucket(map, { op: 'configureBucket', name: 'loud', ttlMs: 5 }));
  t.true(kept.buckets.at(-1)?.announce, 'another setting changes');
  t.throws(() => createBucket(map, { ...create, name: 'x', mode: 'leaderless' }), {
    message: /leaderless bucket cannot announce/,
  });
});

test('createBucket: after the last id comes the first unused one', (t) => {
  const top = aMap(1, [n1, n2, n3], {
    buckets: [1, 2, 0xffff].map((id) => aBucket({ id: bucketId(id), name: `b${id}` })),
  });
  t.is(createBucket(top, { op: 'createBucket', name: 'x' }).buckets?.[0]?.id, bucketId(3));
});

test('createBucket: 1000 buckets at a time, and 65,534 in a life', (t) => {
  const createIn = (map: ClusterMap, name: string): ClusterMap =>
    after(map, createBucket(map, { op: 'createBucket', name }));
  const buckets = Array.from({ length: 1000 }, (_, at) => aBucket({ id: bucketId(at + 1), name: `b${at}` }));
  const full = aMap(1, [n1, n2, n3], { buckets, level: newestFeatureLevel });
  t.throws(() => createIn(full, 'x'), { message: /^the cluster already has the maximum of 1000 buckets\. Remove one/ });
  t.true(JSON.stringify(full).length < 250_000, 'so many fit into a message beside 4096 shards');
  const next = createIn(after(full, removeBucket(full, { op: 'removeBucket', name: 'b7' })), 'b7');
  t.is(next.buckets.length, 1000);
  t.deepEqual(next.buckets.at(-1), aBucket({ id: bucketId(1001), name: 'b7' }));
  t.deepEqual(next.removedBuckets, [[8, 8]]);

  const worn = aMap(1, [n1, n2, n3], { level: newestFeatureLevel, removedBuckets: [[2, 0xfffd]] });
  const last = createIn(worn, 'last');
  t.is(last.buckets.at(-1)?.id, bucketId(0xfffe));
  t.throws(() => createIn(last, 'x'), {
    message: /has used all 65534 bucket ids, and ids of removed buckets are not reused/,
  });
  const gap = aMap(1, [n1, n2, n3], {
    level: newestFeatureLevel,
    removedBuckets: [
      [2, 40],
      [42, 0xffff],
    ],
  });
  t.is(createIn(gap, 'x').buckets.at(-1)?.id, bucketId(41));
});

test('after 20,000 buckets were created and removed the map is as small as before, and finds the next id', (t) => {
  let map = aMap(1, [n1, n2, n3], { level: newestFeatureLevel });
  const { length } = JSON.stringify(map);
  for (let i = 0; i < 20_000; i++) {
    map = after(map, createBucket(map, { op: 'createBucket', name: `run-${i}` }));
    // Like buckets that tests leave behind, each one stays for a while.
    if (i > 0) map = after(map, removeBucket(map, { op: 'removeBucket', name: `run-${i - 1}` }));
  }
  t.true(JSON.stringify(map).length < length + 300, `${JSON.stringify(map).length} bytes after ${length}`);
  t.is(map.buckets.at(-1)?.id, bucketId(20_001));
});

test('configureBucket and removeBucket: the live bucket of the name changes, and its id stays', (t) => {
  const map = aMap(1, [n1, n2, n3], {
    buckets: [aBucket(), aBucket({ id: bucketId(3), name: 'b', ttlMs: 9 })],
    removedBuckets: [[2, 2]],
  });
  const changed = after(map, configureBucket(map, { op: 'configureBucket', name: 'b', maxValueBytes: 5 }));
  t.deepEqual(changed.buckets[1], aBucket({ id: bucketId(3), name: 'b', ttlMs: 9, maxValueBytes: 5 }));
  t.is(configureBucket(map, { op: 'configureBucket', name: 'b', ttlMs: 9 }), undefined);
  const removed = after(map, removeBucket(map, { op: 'removeBucket', name: 'b' }));
  t.deepEqual([removed.buckets, removed.removedBuckets], [[aBucket()], [[2, 3]]]);
  for (const run of [
    () => removeBucket(removed, { op: 'removeBucket', name: 'b' }),
    () => configureBucket(removed, { op: 'configureBucket', name: 'b' }),
  ])
    t.is(refusal(run), 'NOT_FOUND');
});

const risen = aMap(1, [n1, n2, n3], { level: newestFeatureLevel });
const create = (requested: RequestedBucketSettings, map = risen): ClusterMap =>
  after(map, createBucket(map, { op: 'createBucket', name: 'carts', ...requested }));
const configure = (map: ClusterMap, requested: RequestedBucketSettings): ClusterMap =>
  after(map, configureBucket(map, { op: 'configureBucket', name: 'carts', ...requested }));
const carts = ({ buckets }: ClusterMap): MapBucket | undefined => buckets.at(-1);

test('a leaderless bucket has the given settings, and defaults to siblings, majority quorums and not strict', (t) => {
  const usual = { kind: 'siblings', writeQuorum: 2, readQuorum: 2, isStrict: false } as const;
  const mode = 'leaderless';
  t.like(carts(create({ mode })), { mode, defaultLevel: 'quorum', merging: usual });
  const said = create({ mode, merge: 'counter', writeQuorum: 3, readQuorum: 1, strict: true, ttlMs: 5 });
  const merging = { kind: 'counter', writeQuorum: 3, readQuorum: 1, isStrict: true } as const;
  t.like(carts(said), { ttlMs: 5, merging });
  t.like(carts(create({ mode }, { ...risen, replication: 1 }))?.merging, { writeQuorum: 1, readQuorum: 1 });
  t.false('merging' in (carts(create({})) ?? {}), 'one with leaders has nothing of it');
});

test('the quorums of a leaderless bucket change while it is in use, and unnamed settings stay', (t) => {
  const made = create({ mode: 'leaderless', merge: 'set', writeQuorum: 3 });
  const strict = configure(made, { readQuorum: 1, strict: true, ttlMs: 7 });
  t.like(carts(strict), { ttlMs: 7, merging: { kind: 'set', writeQuorum: 3, readQuorum: 1, isStrict: true } });
  t.like(carts(configure(strict, { strict: false }))?.merging, { writeQuorum: 3, readQuorum: 1, isStrict: false });
  const again = { op: 'configureBucket', name: 'carts', mode: 'leaderless', merge: 'set', writeQuorum: 3 } as const;
  t.is(configureBucket(made, again), undefined);
});

test('incompatible settings are refused with a message that says what to do', (t) => {
  const mode = 'leaderless';
  const wrong: readonly (readonly [RequestedBucketSettings, RegExp])[] = [
    [
      { merge: 'set' },
      /^merge applies only to leaderless buckets\. Omit it, or create the bucket with kind leaderless$/,
    ],
    [{ mode: 'available', strict: false }, /^strict applies only to leaderless buckets/],
    [{ mode, defaultLevel: 'quorum' }, /cannot have a default consistency level/],
    [{ mode, writeQuorum: 4 }, /^writeQuorum must be at most the replication factor, 3, not 4$/],
    [{ mode, readQuorum: 4 }, /^readQuorum must be at most the replication factor, 3/],
  ];
  for (const [requested, message] of wrong) t.throws(() => create(requested), { code: 'BAD_REQUEST', message });
  const changes: readonly (readonly [RequestedBucketSettings, RequestedBucketSettings, RegExp])[] = [
    [{}, { mode }, /^bucket carts is not leaderless, and its kind cannot be changed\. Create another bucket$/],
    [{ mode }, { mode: 'available' }, /is leaderless, and its kind cannot be changed\. Create another bucket$/],
    [
      { mode },
      { merge: 'map' },
      /^bucket carts has merge siblings, which cannot be changed\. Create another bucket with merge map$/,
    ],
    [{ mode }, { defaultLevel: 'one' }, /cannot have a default consistency level/],
    [{ mode }, { writeQuorum: 4 }, /^writeQuorum .* 3, not 4$/],
    [{}, { writeQuorum: 1 }, /^writeQuorum applies only to leaderless buckets/],
  ];
  for (const [made, requested, message] of changes) {
    const map = create(made);
    t.throws(() => configure(map, requested), { code: 'BAD_REQUEST', message });
  }
});

test('a history can be kept, but never in a leaderless bucket', (t) => {
  const map = aMap(1, [n1, n2, n3], { buckets: [aBucket()], level: newestFeatureLevel });
  const order = { op: 'createBucket', name: 'notes', history: 3 } as const;
  t.is(createBucket(map, { ...order, history: 1 }).buckets?.[0]?.history, undefined, 'one version is what all have');
  const next = after(map, createBucket(map, order));
  t.is(next.buckets[1]?.history, 3);
  const off = configureBucket(next, { op: 'configureBucket', name: 'notes', history: 1 });
  t.is(off?.buckets?.[0]?.history, undefined);
  t.throws(() => createBucket(next, { op: 'createBucket', name: 'likes', mode: 'leaderless', history: 2 }), {
    message: /a leaderless bucket cannot keep a history\. Use a sharded or ordered bucket/,
  });
});

test('a bucket takes the name, and the place, of another one in one change', (t) => {
  const map = aMap(1, [n1, n2, n3], {
    buckets: [aBucket(), aBucket({ id: bucketId(2), name: 'restored', history: 3 })],
    level: newestFeatureLevel,
  });
  const order = { op: 'renameBucket', name: 'restored', to: 'default' } as const;
  t.throws(() => renameBucket(map, order), { code: 'CONFLICT' });
  const next = after(map, renameBucket(map, { ...order, replace: true }));
  t.deepEqual(next.buckets, [aBucket({ id: bucketId(2), name: 'default', history: 3, replaces: [bucketId(1)] })]);
  t.is(after(map, renameBucket(map, { ...order, to: 'then' })).buckets[1]?.name, 'then');
  t.is(renameBucket(map, { ...order, to: 'restored' }), undefined);
  t.throws(() => renameBucket(map, { ...order, to: 'a.b' }), { code: 'BAD_REQUEST' });
});

test('the labels of all buckets have at most 128 KiB', (t) => {
  const description = 'x'.repeat(1022);
  const buckets = Array.from({ length: 128 }, (_, at) =>
    aBucket({ id: bucketId(at + 1), name: `b${at}`, description }),
  );
  const full = aMap(1, [n1, n2, n3], { buckets, level: newestFeatureLevel });
  const create = { op: 'createBucket', name: 'more', description: 'x' } as const;
  t.throws(() => createBucket(full, create), { message: /131072 bytes in total/ });
  t.throws(() => configureBucket(full, { op: 'configureBucket', name: 'b0', metadata: { a: 'b' } }), {
    message: /in total/,
  });
  const freed = after(full, configureBucket(full, { op: 'configureBucket', name: 'b0', description: '' }));
  t.is(after(freed, createBucket(freed, create)).buckets.at(-1)?.description, 'x');
});

test('a maxValueBytes may exceed 900,000', (t) => {
  const order = { op: 'createBucket', name: 'large', maxValueBytes: 2 ** 20 } as const;
  t.is(createBucket(risen, order).buckets?.[0]?.maxValueBytes, 2 ** 20);
});

test('renewBuckets: one change gives the buckets new ids, with their settings and without their indexes', (t) => {
  const users = { name: 'users', ttlMs: 5000 };
  const log = { name: 'log', ordered: true };
  const buckets = [
    aBucket(),
    aBucket({ ...users, id: bucketId(2), indexes: [{ name: 'age', on: '$.age', id: 1 }] }),
    aBucket({ ...log, id: bucketId(3), ringTag: 3, createdAtMs: 1 }),
    aBucket({ id: bucketId(4), name: 'copy', mirror: { from: 'east', bucket: 'copy' } }),
  ];
  const map = aMap(1, [n1, n2, n3], { buckets, level: newestFeatureLevel });
  const order = { op: 'renewBuckets', ids: [3, 2, 2] } as const;
  const next = after(map, replaceWithEmptyBuckets(map, order, 70));
  t.deepEqual(next.buckets, [
    buckets[0],
    buckets[3],
    aBucket({ ...users, id: bucketId(5) }),
    aBucket({ ...log, id: bucketId(6), ringTag: 6, createdAtMs: 70 }),
  ]);
  t.is(replaceWithEmptyBuckets(next, order, 80), undefined, 'a retry changes nothing');
  t.throws(() => replaceWithEmptyBuckets(map, { ...order, ids: [2, 4] }, 70), {
    code: 'BAD_REQUEST',
    message: /bucket copy: it is a mirror/,
  });
});

test('renewBuckets: a leaderless bucket begins at the new epoch, and has never been shared', (t) => {
  const settings = { kind: 'set', writeQuorum: 2, readQuorum: 2, isStrict: false } as const;
  const carts = aBucket({ mode: 'leaderless', merging: { ...settings, since: 1, sharedSince: 1 } });
  const map = aMap(1, [n1, n2, n3], { buckets: [carts], level: newestFeatureLevel });
  const next = after(map, replaceWithEmptyBuckets(map, { op: 'renewBuckets', ids: [carts.id] }, 70));
  t.deepEqual(next.buckets[0]?.merging, { ...settings, since: next.epoch });
});
