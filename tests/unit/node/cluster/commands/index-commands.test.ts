/** Goal: an index command does what it says, and an invalid one is refused with a code and a message that say why. */
import test from '#ava';
import { bucketId, levelFor } from '../../../../../src/base/index.js';
import { configureBucket } from '../../../../../src/node/cluster/commands/bucket-commands.js';
import { createIndex, dropIndex, setUnique } from '../../../../../src/node/cluster/commands/index-commands.js';
import { applyChange } from '../../../../../src/node/cluster/map/map-changes.js';
import type { ChangeDraft } from '../../../../../src/node/cluster/map/map-keeper.js';
import { type ClusterMap, maxClusterIndexes, maxIndexesPerBucket } from '../../../../../src/protocol/wire/index.js';
import { aBucket } from '../../../../support/builders/maps.js';
import { aMap, n1, n2, n3 } from '../fake-system.js';

const merging = { kind: 'newest', writeQuorum: 2, readQuorum: 2, isStrict: false } as const;
const carts = aBucket({ id: bucketId(2), name: 'carts', mode: 'leaderless', merging });
const map = aMap(1, [n1, n2, n3], { level: levelFor('indexes'), buckets: [aBucket({ name: 'users' }), carts] });

const create = (index: string, on: string, name = 'users') => ({ op: 'createIndex', name, index, on }) as const;
const drop = (index: string) => ({ op: 'dropIndex', name: 'users', index }) as const;

function after(before: ClusterMap, draft: ChangeDraft | undefined): ClusterMap {
  if (draft === undefined) throw new Error('no change');
  return applyChange(before, { ...draft, epoch: before.epoch + 1, atMs: 0 });
}

test('an index has the epoch of its first map as id, survives changes of settings, and gets a new id when recreated', (t) => {
  const first = after(map, createIndex(map, create('email', '$.email')));
  t.deepEqual(first.buckets[0]?.indexes, [{ name: 'email', on: '$.email', id: first.epoch }]);
  t.is(createIndex(first, create('email', '$.email')), undefined, 'said again, nothing');
  const second = after(first, createIndex(first, create('age', '$.age')));
  t.deepEqual(
    second.buckets[0]?.indexes?.map(({ name }) => name),
    ['age', 'email'],
  );
  const changed = after(second, configureBucket(second, { op: 'configureBucket', name: 'users', ttlMs: 5 }));
  t.is(changed.buckets[0]?.indexes?.length, 2);
  const without = after(after(changed, dropIndex(changed, drop('age'))), dropIndex(changed, drop('email')));
  t.is(without.buckets[0]?.indexes?.length, 1);
  const none = after(first, dropIndex(first, drop('email')));
  t.false('indexes' in (none.buckets[0] as object));
  t.is(after(none, createIndex(none, create('email', '$.email'))).buckets[0]?.indexes?.[0]?.id, none.epoch + 1);
});

test('an invalid index definition is refused', (t) => {
  const first = after(map, createIndex(map, create('email', '$.email')));
  const refused = (run: () => unknown, code: string, message: RegExp) => t.throws(run, { code, message });
  refused(() => createIndex(map, create('email', '$.email', 'carts')), 'BAD_REQUEST', /carts is leaderless/);
  refused(() => createIndex(map, create('email', '$.email', 'nowhere')), 'NOT_FOUND', /no bucket "nowhere"/);
  refused(() => createIndex(map, create('e=1', '$.email')), 'BAD_REQUEST', /invalid index name "e=1"/);
  refused(() => createIndex(map, create('email', 'email')), 'BAD_REQUEST', /invalid index path/);
  refused(
    () => createIndex(first, create('email', '$.mail')),
    'CONFLICT',
    /index email on \$\.email.*`kvctl bucket index users email --drop`/,
  );
  refused(() => createIndex({ ...map, level: 6 }, create('email', '$.email')), 'BAD_REQUEST', /feature level 7/);
  refused(() => dropIndex(first, drop('mail')), 'NOT_FOUND', /its indexes are: email/);
  let full = map;
  for (let at = 0; at < maxIndexesPerBucket; at++) full = after(full, createIndex(full, create(`i${at}`, '$.a')));
  refused(() => createIndex(full, create('more', '$.a')), 'BAD_REQUEST', /maximum of 16/);
});

test('an index becomes unique in steps that cannot be skipped, and a plain index can become unique', (t) => {
  const unique = { ...create('email', '$.email'), unique: true };
  t.throws(() => createIndex(map, unique), {
    message: /unique indexes .* level 8, .* at 7/,
  });
  const newer = { ...map, level: levelFor('uniqueIndexes') };
  const plain = after(newer, createIndex(newer, create('email', '$.email')));
  const set = (state: 'checking' | 'kept' | 'none') =>
    ({ op: 'setUnique', name: 'users', index: 'email', unique: state }) as const;
  const stateOf = ({ buckets }: ClusterMap) => buckets[0]?.indexes?.[0]?.unique;
  t.throws(() => setUnique(plain, set('checking')), { message: /is not a unique index/ });
  const building = after(plain, createIndex(plain, unique));
  t.is(stateOf(building), 'building');
  t.is(building.buckets[0]?.indexes?.[0]?.id, plain.buckets[0]?.indexes?.[0]?.id, 'it is the same index');
  t.throws(() => setUnique(building, set('kept')), { message: /has not been checked for duplicate values/ });
  const checking = after(building, setUnique(building, set('checking')));
  const kept = after(checking, setUnique(checking, set('kept')));
  t.is(stateOf(kept), 'kept');
  for (const same of [
    createIndex(kept, unique),
    createIndex(kept, create('email', '$.email')),
    setUnique(kept, set('checking')),
  ])
    t.is(same, undefined);
  t.is(stateOf(after(checking, setUnique(checking, set('none')))), undefined);
  t.throws(() => setUnique(kept, set('none')), { code: 'CONFLICT' });
});

test('the unique index of a mirror goes back to checking in one change, so an interrupted promotion never leaves it plain', (t) => {
  const index = { name: 'email', on: '$.email', id: 1 };
  const mirror = { from: 'paris', bucket: 'users' };
  const users = aBucket({ name: 'users', mirror, indexes: [{ ...index, unique: 'kept' }] });
  const draft = setUnique(
    { ...map, buckets: [users] },
    { op: 'setUnique', name: 'users', index: 'email', unique: 'checking' },
  );
  t.deepEqual(draft?.buckets?.[0]?.indexes, [{ ...index, unique: 'checking' }]);
});

test('a cluster has at most 500 indexes', (t) => {
  const buckets = Array.from({ length: 32 }, (_, at) => aBucket({ id: bucketId(at + 1), name: `b${at}` }));
  let full: ClusterMap = { ...map, buckets };
  for (let at = 0; at < maxClusterIndexes; at++)
    full = after(full, createIndex(full, create(`i${at}`, '$.a', `b${at % buckets.length}`)));
  t.throws(() => createIndex(full, create('more', '$.a', 'b31')), { code: 'BAD_REQUEST', message: /maximum of 500/ });
});
