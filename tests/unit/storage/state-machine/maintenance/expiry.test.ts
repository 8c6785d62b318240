/** Goal: expired keys are found in time order and their space is reclaimed, without losing a live key. */
import test from '#ava';
import { CommandKind } from '../../../../../src/protocol/wire/index.js';
import { StoreFixture, testShard } from '../../../../support/storage/store-fixture.js';

test('expired keys are found in time order, page by page, without any live key', async (t) => {
  const store = await StoreFixture.start();
  await store.apply({
    timeMs: 100,
    commands: [
      { key: 'c', value: '3', expiresAtMs: 300 },
      { key: 'a', value: '1', expiresAtMs: 150 },
      { key: 'b', value: '2', expiresAtMs: 200 },
      { key: 'd', value: '4' },
    ],
  });
  await store.sync();
  t.deepEqual(await store.store.expiryHints.dueHints(149, undefined, 10), []);
  const all = await store.store.expiryHints.dueHints(300, undefined, 10);
  t.deepEqual(
    all.map(({ key, expiresAtMs }) => [key.toString(), expiresAtMs]),
    [
      ['a', 150],
      ['b', 200],
      ['c', 300],
    ],
  );
  const first = await store.store.expiryHints.dueHints(300, undefined, 2);
  t.is(first.length, 2);
  const rest = await store.store.expiryHints.dueHints(300, first[1]?.hintKey, 2);
  t.deepEqual(
    rest.map(({ key }) => key.toString()),
    ['c'],
  );
});

test('a reclaim leaves nothing of the key, and deletes a stale hint', async (t) => {
  const store = await StoreFixture.start();
  const reclaim = (key: string, expiresAtMs: number) => ({ key, value: '', kind: CommandKind.Reclaim, expiresAtMs });
  await store.apply({
    timeMs: 100,
    commands: [
      { key: 'a', value: '1', expiresAtMs: 150 },
      { key: 'b', value: '2', expiresAtMs: 150 },
    ],
  });
  await store.sync();
  t.is(store.expiryHints, 2);
  await store.restart();
  // The old value is not in memory, so its hint stays behind.
  await store.apply({ timeMs: 110, commands: [{ key: 'b', value: '3' }] });
  await store.sync();
  t.is(store.expiryHints, 2);
  await store.apply({ timeMs: 200, commands: [reclaim('a', 150), reclaim('b', 150)] });
  await store.sync();
  t.is(store.expiryHints, 0);
  t.is(await store.readText('a', 100), undefined);
  t.is(await store.readText('b', 1000), '3');
  t.deepEqual(
    store.dump().filter((pair) => pair.startsWith('64') || pair.startsWith('69')).length,
    2,
    'the data and the index of one key',
  );
});

test('an installed snapshot brings the expiry hints', async (t) => {
  const source = await StoreFixture.start();
  await source.apply({
    timeMs: 100,
    commands: [
      { key: 'a', value: '1', expiresAtMs: 150 },
      { key: 'b', value: '2' },
    ],
  });
  await source.sync();
  const target = await StoreFixture.start();
  const { path, metadata } = await source.stageSnapshot(target.files);
  await target.store.installSnapshot(testShard, path, metadata);
  t.deepEqual(
    (await target.store.expiryHints.dueHints(1000, undefined, 10)).map(({ key }) => key.toString()),
    ['a'],
  );
});
