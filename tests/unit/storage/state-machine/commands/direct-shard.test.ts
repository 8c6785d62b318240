/**
 * Goal: a leaderless replica, whose log names no feature level, stores nothing of a level that the cluster may not have
 * reached.
 */
import test from '#ava';
import { systemClock } from '../../../../../src/base/index.js';
import { initHash } from '../../../../../src/protocol/ring/index.js';
import { LeaderlessStore } from '../../../../../src/storage/state-machine/index.js';
import { readAllOrThrow } from '../../../../../src/storage/state-machine/records/isolated-reads.js';
import { SystemKind, systemKey } from '../../../../../src/storage/state-machine/records/keys.js';
import { decodePosition } from '../../../../../src/storage/state-machine/shards/shard-records.js';
import { memoryEngine } from '../../../../support/storage/memory-engine.js';
import { bucket, MemoryFiles, testShard, wholeRing } from '../../../../support/storage/store-fixture.js';

test('a leaderless replica stores the level that release 0.2 stores', async (t) => {
  await initHash();
  const engine = memoryEngine();
  await engine.open();
  const options = { clock: systemClock, cacheBytes: 100_000, files: new MemoryFiles(), onFailure: () => t.fail() };
  const store = await LeaderlessStore.open(engine, options);
  store.setArcResolver(() => wholeRing);
  await store.openShard(testShard);
  const direct = store.directShard(testShard);
  direct.put({ bucketId: bucket, key: Buffer.from('a') }, Buffer.from('1'), 0, null);
  direct.markApplied(1);
  await store.close();
  const [position] = await readAllOrThrow(engine, [systemKey(testShard, SystemKind.Position)]);
  t.like(decodePosition(testShard, position as Buffer), { appliedIndex: 1, featureLevel: 14 });
});
