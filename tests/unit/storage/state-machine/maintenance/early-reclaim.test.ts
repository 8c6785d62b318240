/**
 * Goal: every expired key is eventually reclaimed, whatever the clocks do. A leader whose clock is briefly ahead may
 * find a key that has not expired yet; if the expiry hint were deleted then, the key would stay forever.
 */
import { setImmediate as nextTurn } from 'node:timers/promises';
import test from '#ava';
import { type BucketId, orderedPrefix, systemClock, userKeyOf } from '../../../../../src/base/index.js';
import { CommandKind } from '../../../../../src/protocol/wire/index.js';
import { StoreFixture } from '../../../../support/storage/store-fixture.js';
import { until } from '../../../../support/until.js';

test('a key that was found expired too early is found again', async (t) => {
  const fixture = await StoreFixture.start();
  const reclaim = { key: 'k', kind: CommandKind.Reclaim, expiresAtMs: 2000 };
  const hints = async (): Promise<readonly string[]> => {
    await fixture.sync();
    return (await fixture.store.expiryHints.dueHints(3000, undefined, 10)).map(({ key }) => key.toString());
  };
  await fixture.apply({ timeMs: 1000, commands: [{ key: 'k', value: 'v', expiresAtMs: 2000 }] });
  const [early] = await fixture.apply({ timeMs: 1500, commands: [reclaim] });
  t.false(early?.found);
  t.deepEqual(await hints(), ['k']);
  const [late] = await fixture.apply({ timeMs: 2500, commands: [reclaim] });
  t.true(late?.found);
  t.deepEqual(await hints(), []);
});

test('the expiry hint of a replaced value is deleted', async (t) => {
  const fixture = await StoreFixture.start();
  await fixture.apply({ timeMs: 1000, commands: [{ key: 'k', value: 'v', expiresAtMs: 2000 }] });
  await fixture.apply({ timeMs: 1200, commands: [{ key: 'k', value: 'w', expiresAtMs: 9000 }] });
  await fixture.apply({ timeMs: 1500, commands: [{ key: 'k', kind: CommandKind.Reclaim, expiresAtMs: 2000 }] });
  await fixture.sync();
  t.deepEqual(
    (await fixture.store.expiryHints.dueHints(10_000, undefined, 10)).map(({ expiresAtMs }) => expiresAtMs),
    [9000],
  );
});

test('a pending hint of an ordered bucket is written when it is about to be due, and no other is', async (t) => {
  // No timer fires, so pending changes are never written because of their age.
  const fixture = await StoreFixture.start({ clock: { ...systemClock, after: () => ({ cancel() {} }) } });
  const { expiryHints } = fixture.store;
  const found = async (): Promise<number> => (await expiryHints.dueHints(3000, undefined, 10)).length;
  const ordered = { bucketId: 2, key: `${orderedPrefix(1).toString('latin1')}k`, value: 'v', expiresAtMs: 2000 };
  await fixture.apply({ featureLevel: 15, commands: [{ key: 'k', value: 'v', expiresAtMs: 1500 }, ordered] });
  expiryHints.flushDueBy(1999);
  for (let turn = 0; turn < 20; turn++) await nextTurn();
  t.is(await found(), 0);
  expiryHints.flushDueBy(2000);
  await until('the hints are written', async () => (await found()) > 0);
  t.is(await found(), 2);
});

test('the hint of a marker that stays for ever is stale, and that of a transient marker is not', async (t) => {
  const fixture = await StoreFixture.start();
  const { expiryHints } = fixture.store;
  const removals = [CommandKind.Delete, CommandKind.Purge].flatMap((kind) => {
    const of = { bucketId: 2, key: `${orderedPrefix(1).toString('latin1')}${kind}` };
    return [
      { ...of, value: 'v' },
      { ...of, kind },
    ];
  });
  await fixture.apply({ featureLevel: 15, timeMs: 1000, commands: removals });
  await fixture.sync();
  const due = await expiryHints.dueHints(3000, undefined, 10);
  t.deepEqual([due.length, await expiryHints.dropStale(due)], [2, 0], 'while the TTL of the bucket is unknown');
  expiryHints.setBucketTtls([{ id: 2 as BucketId, ttlMs: 0 }]);
  t.is(await expiryHints.dropStale(due), 1);
  await fixture.sync();
  const kept = (await expiryHints.dueHints(3000, undefined, 10)).map(({ key }) => userKeyOf(key).toString());
  t.deepEqual(kept, [`${CommandKind.Purge}`]);
});
