/** Goal: a request id is forgotten by the session time of its own shard, and not by that of the system shard, whose arc covers every key. */
import test from '#ava';
import { systemShardId } from '../../../../../src/base/index.js';
import { CommandKind } from '../../../../../src/protocol/wire/index.js';
import { entryAt, StoreFixture, testShard } from '../../../../support/storage/store-fixture.js';

test('a system shard that is ahead in session time deletes no outcome of another shard', async (t) => {
  const featureLevel = 2;
  const fixture = await StoreFixture.start({ sessions: { maxSessions: 2, maxOutcomes: 4, idleMs: 10_000 } });
  const { store } = fixture;
  const commands = [{ key: 'counter', kind: CommandKind.Increment, value: '1', sequence: 1 }];
  const increment = () => fixture.apply({ featureLevel, timeMs: 1000, client: 'request1', commands });
  const first = await increment();
  await store.openShard(systemShardId);
  store.createShard(systemShardId, store.positionOf(testShard).configuration);
  const entries = [1, 2, 3, 4].map((index) => entryAt(index, { featureLevel, timeMs: 10_000 * index, commands: [] }));
  await new Promise((resolve) => store.apply(systemShardId, entries, resolve));
  await store['shardCleaner']['runPromise'];
  t.deepEqual(await increment(), first);
  t.is(await fixture.readText('counter'), '1');
});
