/** Goal: an index command does what it says, and an invalid one is refused with a code and a message that say why. */
import test from '#ava';
import { bucketId, newestFeatureLevel } from '../../../../../src/base/index.js';
import { configureBucket } from '../../../../../src/node/cluster/commands/bucket-commands.js';
import {
  createIndex,
  draftCheckStep,
  dropIndex,
  removeUniqueConstraint,
  resumeChecksOfMapWithoutChecks,
} from '../../../../../src/node/cluster/commands/index-commands.js';
import { applyChange } from '../../../../../src/node/cluster/map/map-changes.js';
import type { ChangeDraft } from '../../../../../src/node/cluster/map/map-keeper.js';
import { type ClusterMap, maxClusterIndexes, maxIndexesPerBucket } from '../../../../../src/protocol/wire/index.js';
import { aBucket } from '../../../../support/builders/maps.js';
import { aMap, n1, n2, n3 } from '../fake-system.js';

const merging = { kind: 'newest', writeQuorum: 2, readQuorum: 2, isStrict: false } as const;
const carts = aBucket({ id: bucketId(2), name: 'carts', mode: 'leaderless', merging });
const map = aMap(1, [n1, n2, n3], { level: newestFeatureLevel, buckets: [aBucket({ name: 'users' }), carts] });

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
  refused(() => dropIndex(first, drop('mail')), 'NOT_FOUND', /its indexes are: email/);
  let full = map;
  for (let at = 0; at < maxIndexesPerBucket; at++) full = after(full, createIndex(full, create(`i${at}`, '$.a')));
  refused(() => createIndex(full, create('more', '$.a')), 'BAD_REQUEST', /maximum of 16/);
});

const email = { name: 'email', on: '$.email', id: 1 };
const mirror = { from: 'paris', bucket: 'users' };
const indexOf = ({ buckets }: ClusterMap) => buckets[0]?.indexes?.[0];

test('a plain index becomes unique in the steps of its check, and its constraint can be removed', (t) => {
  const unique = { ...create('email', '$.email'), unique: true, onDuplicates: 'withdraw' } as const;
  const plain = after(map, createIndex(map, create('email', '$.email')));
  const building = after(plain, createIndex(plain, unique));
  t.like(indexOf(building), { id: plain.epoch, unique: 'building' });
  const check = { indexId: plain.epoch, epoch: building.epoch };
  const checking = after(building, draftCheckStep(building, check, 'built'));
  t.deepEqual(indexOf(after(checking, draftCheckStep(checking, check, 'hasDuplicates'))), indexOf(plain));
  const kept = after(checking, draftCheckStep(checking, check, 'allUnique'));
  t.is(indexOf(kept)?.unique, 'kept');
  for (const same of [
    createIndex(kept, unique),
    createIndex(kept, create('email', '$.email')),
    draftCheckStep(kept, check, 'hasDuplicates'),
  ])
    t.is(same, undefined);
  const removal = { op: 'setUnique', name: 'users', index: 'email', unique: 'none' } as const;
  for (const state of [building, checking, kept])
    t.deepEqual(indexOf(after(state, removeUniqueConstraint(state, removal))), indexOf(plain));
});

test('the unique index of a mirror goes back to checking in one change, so an interrupted promotion never leaves it plain', (t) => {
  const users = aBucket({ name: 'users', mirror, indexes: [{ ...email, unique: 'kept' }] });
  const command = { ...create('email', '$.email'), unique: true, onDuplicates: 'enforce' } as const;
  t.deepEqual(createIndex({ ...map, buckets: [users] }, command)?.buckets?.[0]?.indexes, [
    { ...email, unique: 'checking', check: { epoch: map.epoch + 1, keepsEnforcing: true } },
  ]);
});

test('the interrupted checks of a map without checks become due, except in a mirror', (t) => {
  const checksOf = (unique: 'building' | 'checking' | 'kept', fields = {}) =>
    resumeChecksOfMapWithoutChecks({ ...map, buckets: [aBucket({ ...fields, indexes: [{ ...email, unique }] })] }).map(
      ({ indexes }) => indexes?.[0]?.check,
    );
  const epoch = map.epoch + 1;
  t.deepEqual(checksOf('building'), [{ epoch }]);
  t.deepEqual(checksOf('checking'), [{ epoch, keepsEnforcing: true }]);
  t.deepEqual([checksOf('kept'), checksOf('building', { mirror })], [[], []]);
});

test('a cluster has at most 500 indexes', (t) => {
  const buckets = Array.from({ length: 32 }, (_, at) => aBucket({ id: bucketId(at + 1), name: `b${at}` }));
  let full: ClusterMap = { ...map, buckets };
  for (let at = 0; at < maxClusterIndexes; at++)
    full = after(full, createIndex(full, create(`i${at}`, '$.a', `b${at % buckets.length}`)));
  t.throws(() => createIndex(full, create('more', '$.a', 'b31')), { code: 'BAD_REQUEST', message: /maximum of 500/ });
});
