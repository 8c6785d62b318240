/**
 * Goal: corruption on one node's disk never spreads: both the sender and the receiver of a snapshot verify all of it.
 */
import { crc32 } from 'node:zlib';
import test from '#ava';
import { isRingraftError } from '../../../../../src/base/index.js';
import type { EnginePair } from '../../../../../src/storage/engine/index.js';
import { SystemKind, systemKey } from '../../../../../src/storage/state-machine/records/keys.js';
import { SnapshotParser } from '../../../../../src/storage/state-machine/snapshots/snapshot-parser.js';
import { StoreFixture, testShard } from '../../../../support/storage/store-fixture.js';

const words = Array.from({ length: 300 }, (_, at) => ({ key: `key${at}`, value: `value ${at}` }));

async function filled(featureLevel: number): Promise<StoreFixture> {
  const fixture = await StoreFixture.start();
  const commands = words.map((word, at) => ({ ...word, sequence: at + 1 }));
  await fixture.apply({ featureLevel, client: 'client 1', commands });
  await fixture.apply({ featureLevel, commands: [{ key: '', drop: true, bucketId: 9 }] });
  await fixture.sync();
  return fixture;
}

const isOfSnapshot = ([key]: EnginePair): boolean =>
  key[0] === 0x64 || (key[0] === 0x73 && [1, 2, 3, 9].includes(key[3] as number));

for (const featureLevel of [1, 2]) {
  test(`whatever bit of a shard's state flips, no snapshot of it is sent (feature level ${featureLevel})`, async (t) => {
    const { engine } = await filled(featureLevel);
    const pairs = engine.dump().filter(isOfSnapshot);
    t.true(pairs.some(([key]) => key.equals(systemKey(testShard, SystemKind.Position))));
    for (let at = 0; at < pairs.length; at += at < 3 ? 1 : 37) {
      const [key, value] = pairs[at] as EnginePair;
      const fixture = await filled(featureLevel);
      t.true(fixture.engine.flipBit(key, (at * 7) % (8 * value.length)));
      const error = await t.throwsAsync(() => fixture.stageSnapshot(), undefined, key.toString('latin1'));
      t.true(isRingraftError(error, 'CORRUPT'));
      t.truthy(fixture.store.damagedShards.reasonOf(testShard));
    }
  });
}

test('a key that iteration returns but a lookup misses is damage', async (t) => {
  const fixture = await filled(1);
  const { engine } = fixture;
  const shown = engine.dump().map(([key, value]): EnginePair => {
    const other = Buffer.from(key);
    if (key[0] === 0x64 && key.toString('latin1').endsWith('key77')) other[key.length - 1] = 0x78;
    return [other, value];
  });
  engine.iterate = ({ gte, lt }) => {
    const pairs = shown.filter(([key]) => Buffer.compare(key, gte) >= 0 && Buffer.compare(key, lt) < 0);
    return {
      next: (count, callback) => setImmediate(callback, undefined, pairs.splice(0, count)),
      seek: () => {},
      close: (callback = () => {}) => setImmediate(callback),
    };
  };
  await t.throwsAsync(() => fixture.stageSnapshot(), { message: /disagree/ });
});

test('data overwritten while a snapshot is read are not taken for damage', async (t) => {
  for (const featureLevel of [1, 2]) {
    const fixture = await filled(featureLevel);
    const source = await fixture.store.createSnapshot(testShard);
    const commands = words.map(({ key }, at) => (at % 2 === 0 ? { key } : { key, value: 'another' }));
    await fixture.apply({ featureLevel, commands });
    await fixture.sync();
    const values: string[] = [];
    const parser = new SnapshotParser((key, value) => {
      if (key[0] === 0x64) values.push(value.toString('latin1'));
    });
    for (let chunk = await source.nextChunk(1000); chunk !== undefined; chunk = await source.nextChunk(1000)) {
      parser.add(chunk);
    }
    parser.end(testShard);
    await source.close();
    t.is(values.filter((value) => value.includes('value ')).length, words.length);
    t.is(fixture.store.damagedShards.reasonOf(testShard), undefined);
  }
});

test('a snapshot that began before the simulated disk was repaired reads the repaired values', async (t) => {
  const fixture = await filled(2);
  const [key, value] = fixture.engine.dump().find(([name]) => name[0] === 0x64) as EnginePair;
  t.true(fixture.engine.flipBit(key, 8 * value.length - 1));
  const source = await fixture.store.createSnapshot(testShard);
  fixture.engine.repairBits();
  const chunk = await source.nextChunk(1_000_000);
  await source.close();
  t.true(chunk?.includes(Buffer.concat([key, value])));
  t.is(fixture.store.damagedShards.reasonOf(testShard), undefined);
});

test('a snapshot with a valid checksum that holds a corrupt value is refused', async (t) => {
  const fixture = await filled(2);
  const { path } = await fixture.stageSnapshot();
  const bytes = Buffer.from(fixture.files.staged.get(path) as Buffer);
  const read = (): void => {
    const parser = new SnapshotParser();
    parser.add(bytes);
    parser.end(testShard);
  };
  t.notThrows(read);
  const at = bytes.indexOf('value 123');
  bytes[at] = 0x77;
  bytes.writeUInt32BE(crc32(bytes.subarray(0, bytes.length - 11)), bytes.length - 4);
  t.throws(read, { message: /contains a damaged value/ });
});

test('a shard with unreadable records starts without state, and other shards are unaffected', async (t) => {
  const kinds = [SystemKind.Position, SystemKind.SessionTable, SystemKind.Outcomes, SystemKind.DroppedBuckets];
  for (const kind of kinds) {
    const fixture = await filled(2);
    const found = fixture.engine.dump().find(([key]) => key[0] === 0x73 && key[3] === kind);
    if (found === undefined) continue;
    t.true(fixture.engine.flipBit(found[0], 9));
    t.is(await fixture.restart(), 0, `kind ${kind}`);
    t.truthy(fixture.store.damagedShards.reasonOf(testShard));
  }
});
