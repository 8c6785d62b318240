/**
 * Goal: a corrupt index key does not hide the true key from a scan, although the engine iterates without verifying
 * checksums.
 */
import test from '#ava';
import type { EnginePair } from '../../../../../src/storage/engine/index.js';
import { StoreFixture } from '../../../../support/storage/store-fixture.js';

const indexTag = 0x69;

test('a scan that meets a corrupt index key fails, and names the damage', async (t) => {
  const fixture = await StoreFixture.start();
  await fixture.apply({ commands: ['a', 'b', 'c'].map((key) => ({ key, value: key })) });
  await fixture.sync();
  await fixture.restart();
  t.is((await fixture.scan()).pairs.length, 3);
  const { engine } = fixture;
  const shown = engine.dump().map(([key, value]): EnginePair => {
    const bent = Buffer.from(key);
    if (key[0] === indexTag && key.at(-1) === 0x62) bent[key.length - 1] = 0x60;
    return [bent, value];
  });
  engine.iterate = ({ gte, lt }) => {
    const pairs = shown.filter(([key]) => Buffer.compare(key, gte) >= 0 && Buffer.compare(key, lt) < 0);
    return {
      next: (count, callback) => setImmediate(callback, undefined, pairs.splice(0, count)),
      seek: () => {},
      close: (callback = () => {}) => setImmediate(callback),
    };
  };
  await t.throwsAsync(() => fixture.scan(), { code: 'CORRUPT' });
  t.regex(fixture.store.damagedShards.indexDamage ?? '', /a lookup and a scan disagree/);
});

test('keys deleted during a scan are not taken for damage', async (t) => {
  const fixture = await StoreFixture.start({ cacheBytes: 0 });
  const keys = Array.from({ length: 600 }, (_, at) => `key${at}`);
  await fixture.apply({ commands: keys.map((key) => ({ key, value: 'v' })) });
  await fixture.sync();
  const scan = fixture.scan();
  await fixture.apply({ commands: keys.map((key) => ({ key })) });
  await fixture.sync();
  await scan;
  t.is(fixture.store.damagedShards.indexDamage, undefined);
  t.is((await fixture.scan()).pairs.length, 0);
});
