/** Goal: values carry a checksum from the write to the response, and a value that fails it is never served. */
import { crc32 } from 'node:zlib';
import test from '#ava';
import { RingraftError } from '../../../../../src/base/index.js';
import { initHash, ringHash } from '../../../../../src/protocol/ring/index.js';
import { CommandKind } from '../../../../../src/protocol/wire/index.js';
import { isIntact } from '../../../../../src/storage/state-machine/records/checksums.js';
import { dataKey } from '../../../../../src/storage/state-machine/records/keys.js';
import { decodeValue, valueIn } from '../../../../../src/storage/state-machine/records/stored-values.js';
import { wordOffsetOf } from '../../../../../src/storage/state-machine/values/value-arena.js';
import { ValueTable } from '../../../../../src/storage/state-machine/values/value-table.js';
import { bucket, entryAt, StoreFixture, testShard } from '../../../../support/storage/store-fixture.js';

const keyOf = (key: string): Buffer => dataKey(bucket, ringHash(Buffer.from(key)), Buffer.from(key));
const storedIn = ({ engine }: StoreFixture, key: string): Buffer =>
  engine.dump().find(([name]) => name.equals(keyOf(key)))?.[1] as Buffer;
/** A store with an empty cache, so that every read goes to the engine. */
async function forgetful(spec: Parameters<StoreFixture['apply']>[0]): Promise<StoreFixture> {
  const fixture = await StoreFixture.start();
  await fixture.apply(spec);
  await fixture.sync();
  await fixture.restart();
  return fixture;
}

test('from the second feature level on a value ends with the CRC-32 of its key and itself', async (t) => {
  const fixture = await StoreFixture.start();
  await fixture.apply({ commands: [{ key: 'old', value: 'x' }] });
  await fixture.apply({ featureLevel: 2, commands: [{ key: 'new', value: 'x' }] });
  await fixture.apply({ featureLevel: 2, commands: [{ key: 'ending', value: 'x', expiresAtMs: 5000 }] });
  await fixture.sync();
  t.is(storedIn(fixture, 'old').toString('hex'), '0000000000000178');
  const head = Buffer.from('0200000000000278', 'hex');
  const crc = Buffer.alloc(4);
  crc.writeUInt32BE(crc32(Buffer.concat([keyOf('new'), head])));
  t.is(storedIn(fixture, 'new').toString('hex'), Buffer.concat([head, crc]).toString('hex'));
  t.is(storedIn(fixture, 'ending')[0], 3);
  t.is(storedIn(fixture, 'ending').length, 18);
  for (const key of ['old', 'new', 'ending']) t.is(await fixture.readText(key), 'x');
  await fixture.restart();
  for (const key of ['old', 'new', 'ending']) t.is(await fixture.readText(key), 'x');
});

test('an entry of an older level, applied after a newer one, does not turn checksums off', async (t) => {
  const fixture = await StoreFixture.start();
  await fixture.apply({ featureLevel: 2, commands: [{ key: 'a', value: 'x' }] });
  await fixture.apply({ commands: [{ key: 'b', value: 'x' }] });
  await fixture.sync();
  t.is(storedIn(fixture, 'b')[0], 2);
});

test('each bit of key and value is covered', async (t) => {
  const fixture = await forgetful({ featureLevel: 2, commands: [{ key: 'k', value: 'v' }] });
  const [key, value] = [keyOf('k'), storedIn(fixture, 'k')];
  t.true(isIntact(key, value));
  for (const bytes of [key, value]) {
    for (let bit = 0; bit < 8 * bytes.length; bit++) {
      // Without its flag the value looks like one that predates checksums.
      if (bytes === value && bit === 1) continue;
      const at = bit >>> 3;
      bytes[at] = (bytes[at] as number) ^ (1 << (bit & 7));
      t.false(isIntact(key, value), `bit ${bit}`);
      bytes[at] = (bytes[at] as number) ^ (1 << (bit & 7));
    }
  }
  t.true(isIntact(key, value));
  t.is(valueIn(decodeValue(value)).toString(), 'v');
});

test('a corrupt value does not affect other values, and the error names its shard', async (t) => {
  const keys = Array.from({ length: 9 }, (_, at) => `k${at}`);
  const fixture = await forgetful({ featureLevel: 2, commands: keys.map((key) => ({ key, value: `of ${key}` })) });
  t.true(fixture.engine.flipBit(keyOf('k3'), 60));
  const found = await new Promise<readonly unknown[]>((resolve) => {
    const wanted = keys.map((key) => ({ bucketId: bucket, key: Buffer.from(key) }));
    fixture.store.getMany(wanted, 1000, (error, values, damaged) => {
      t.true(error instanceof RingraftError && error.code === 'CORRUPT');
      t.deepEqual([...damaged.keys()], [3]);
      resolve(values.map((value) => value?.value.toString()));
    });
  });
  t.deepEqual(
    found,
    keys.map((key) => (key === 'k3' ? undefined : `of ${key}`)),
  );
  t.is(fixture.store.damagedShards.reasonOf(testShard), 'Corruption: block checksum mismatch');
});

test('a changed value that the engine does not detect is not served', async (t) => {
  const fixture = await forgetful({ featureLevel: 2, commands: [{ key: 'k', value: 'v' }] });
  const changed = Buffer.from(storedIn(fixture, 'k'));
  changed[7] = 0x77;
  const batch = fixture.engine.batch();
  batch.put(keyOf('k'), changed);
  await new Promise((resolve) => batch.write(true, resolve));
  await t.throwsAsync(() => fixture.read('k'), { message: /does not match its checksum/ });
});

test('an entry that needs a corrupt value is not applied, nor are later ones, and the node keeps running', async (t) => {
  const fixture = await forgetful({ featureLevel: 2, commands: [{ key: 'count', value: '7' }] });
  fixture.engine.flipBit(keyOf('count'), 60);
  let applied = 0;
  const note = (): void => void applied++;
  const increment = { key: 'count', value: '1', kind: CommandKind.Increment };
  fixture.store.apply(testShard, [entryAt(2, { featureLevel: 2, commands: [increment] })], note);
  fixture.store.apply(testShard, [entryAt(3, { featureLevel: 2, commands: [{ key: 'other', value: 'x' }] })], note);
  await fixture.sync();
  await fixture.sync();
  t.is(applied, 0);
  t.true(fixture.store.isApplyHalted(testShard));
  t.deepEqual(fixture.failures, []);
  t.is(await fixture.readText('other'), undefined);
  // The state before that entry is still readable.
  await t.throwsAsync(() => fixture.read('count'), { code: 'CORRUPT' });
});

test('a value corrupted in memory is evicted if the engine has it, and otherwise stops the node', async (t) => {
  await initHash();
  const table = new ValueTable(100_000, ringHash);
  const key = Buffer.from('k');
  const put = (value: string): void => {
    const gathered = table.newDirtySet();
    table.put(gathered, table.find(bucket, key), bucket, key, 1, 0, Buffer.from(value), true, true);
    const arena = table['arena'];
    const reference = table.find(bucket, key);
    const stored = arena.segmentOf(reference).encoded(wordOffsetOf(reference));
    t.true(table.verifyOrDrop(reference));
    stored[8] = 0x77;
    t.throws(() => table.verifyOrDrop(reference), { message: /unflushed record in memory must be intact/ });
    table.onWritten([gathered]);
    t.false(table.verifyOrDrop(reference));
    t.is(table.find(bucket, key), 0);
  };
  put('value');
  put('another value');
});
