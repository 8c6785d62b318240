/**
 * Goal: a leaderless replica, whose log names no feature level, stores nothing of a level that the cluster may not have
 * reached.
 */
import test from '#ava';
import { readAllOrThrow } from '../../../../../src/storage/state-machine/records/isolated-reads.js';
import { SystemKind, systemKey } from '../../../../../src/storage/state-machine/records/keys.js';
import { decodePosition } from '../../../../../src/storage/state-machine/shards/shard-records.js';
import { bucket, StoreFixture, testShard } from '../../../../support/storage/store-fixture.js';

test('a leaderless replica stores the level that release 0.2 stores', async (t) => {
  const fixture = await StoreFixture.start();
  const direct = fixture.store.directShard(testShard);
  direct.put({ bucketId: bucket, key: Buffer.from('a') }, Buffer.from('1'), 0, null);
  direct.markApplied(1);
  await fixture.sync();
  const [position] = await readAllOrThrow(fixture.engine, [systemKey(testShard, SystemKind.Position)]);
  t.like(decodePosition(testShard, position as Buffer), { appliedIndex: 1, featureLevel: 14 });
});
