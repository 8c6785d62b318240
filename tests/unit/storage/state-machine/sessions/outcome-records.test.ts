/**
 * Goal: whatever outcome records are in the engine, a repeated write gets its first result after a restart, and records
 * are deleted once the session table covers them. Method: the in-memory engine, with crashes between batches. Older
 * versions wrote one record per entry, and a position in their own format.
 */
import test, { type ExecutionContext } from '#ava';
import { randomBetween, seededRandom } from '../../../../../src/base/index.js';
import type { Engine } from '../../../../../src/storage/engine/index.js';
import { SystemKind, systemKey } from '../../../../../src/storage/state-machine/records/keys.js';
import { testSeed as seed } from '../../../../support/seed.js';
import { memoryEngine } from '../../../../support/storage/memory-engine.js';
import { type EntrySpec, StoreFixture, testShard } from '../../../../support/storage/store-fixture.js';

/** The number of entries between two writes of the session table. */
const tableEvery = 512;

const write = (sequence: number): EntrySpec => ({
  client: `client-${sequence % 3}`,
  commands: [{ key: `k${sequence % 5}`, value: `${sequence}`, sequence }],
});

/** Asserts that each of these writes is recognized as a duplicate and changes nothing. */
async function checkKnown(t: ExecutionContext, store: StoreFixture, first: number, last: number): Promise<void> {
  for (let sequence = first; sequence <= last; sequence++) {
    const again = await store.apply(write(sequence));
    t.deepEqual(again, [{ code: 0, revision: sequence, found: true }], `write ${sequence}`);
  }
}

async function applyWrites(store: StoreFixture, first: number, last: number, syncEach = false): Promise<void> {
  for (let sequence = first; sequence <= last; sequence++) {
    await store.apply(write(sequence));
    if (syncEach) await store.sync();
  }
  await store.sync();
}

/** Rewrites the position as an older version would have left it, whose records have one entry each. */
async function makePositionOld(store: StoreFixture): Promise<void> {
  const key = systemKey(testShard, SystemKind.Position);
  const [, value] = store.engine.dump().find(([found]) => found.equals(key)) as readonly [Buffer, Buffer];
  const old = Buffer.from(value);
  old[0] = 2;
  const batch = store.engine.batch();
  batch.put(key, old);
  await new Promise<void>((resolve) => batch.write(true, () => resolve()));
}

const indexes = (store: StoreFixture): readonly number[] => store.outcomeRecords.map(({ index }) => index);

test('the entries of one batch form one record, which survives a crash', async (t) => {
  const store = await StoreFixture.start();
  await applyWrites(store, 1, 7);
  await applyWrites(store, 8, 9);
  t.deepEqual(indexes(store), [7, 9]);
  store.engine.crash();
  t.is(await store.restart(), 9);
  await checkKnown(t, store, 1, 9);
});

test('an entry without sessions leaves no record, and a repeated write no second outcome', async (t) => {
  const store = await StoreFixture.start();
  await store.apply({ commands: [{ key: 'a', value: '1' }] });
  await store.sync();
  t.deepEqual(indexes(store), []);
  await store.apply(write(2));
  await store.sync();
  await store.apply(write(2));
  await store.sync();
  const [first, again] = store.outcomeRecords;
  t.is((first?.bytes.length ?? 0) - (again?.bytes.length ?? 0), 22, 'a client id and an outcome');
});

test('records of older versions are read alongside multi-entry records', async (t) => {
  const store = await StoreFixture.start();
  await applyWrites(store, 1, 5, true);
  t.deepEqual(indexes(store), [1, 2, 3, 4, 5]);
  await makePositionOld(store);
  store.engine.crash();
  t.is(await store.restart(), 5);
  await applyWrites(store, 6, 12);
  t.deepEqual(indexes(store), [1, 2, 3, 4, 5, 12]);
  store.engine.crash();
  t.is(await store.restart(), 12);
  await checkKnown(t, store, 1, 12);
});

test('the session table absorbs records of both kinds, and no other records are deleted', async (t) => {
  const store = await StoreFixture.start();
  await applyWrites(store, 1, 3, true);
  await makePositionOld(store);
  store.engine.crash();
  await store.restart();
  await applyWrites(store, 4, 300);
  await applyWrites(store, 301, tableEvery - 1);
  t.deepEqual(indexes(store), [1, 2, 3, 300, tableEvery - 1]);
  // The table is written in the middle of a batch.
  await applyWrites(store, tableEvery, tableEvery + 2);
  t.deepEqual(indexes(store), [tableEvery + 2]);
  store.engine.crash();
  t.is(await store.restart(), tableEvery + 2);
  await checkKnown(t, store, 1, tableEvery + 2);
});

/** Calls `onDelete` for each key that a batch deletes. */
function watchDeletes(engine: Engine, onDelete: (key: Buffer) => void): void {
  const make = engine.batch.bind(engine);
  engine.batch = () => {
    const batch = make();
    const remove = batch.delete.bind(batch);
    batch.delete = (key) => {
      onDelete(key);
      remove(key);
    };
    return batch;
  };
}

test(`crashes anywhere around a session table keep every outcome, and every record is deleted once`, async (t) => {
  t.log(`seed ${seed}`);
  const random = seededRandom(seed);
  const last = 2 * tableEvery + 40;
  const dumps = new Map<number, readonly string[]>();
  const whole = await StoreFixture.start();
  for (let sequence = 1; sequence <= last; sequence++) {
    await whole.apply(write(sequence));
    await whole.sync();
    if (sequence > tableEvery - 20) dumps.set(sequence, whole.dump());
  }
  for (const crashAt of [0, 1, 2, 3].map((at) => tableEvery - 2 + 2 * at + randomBetween(random, 0, 3))) {
    const engine = memoryEngine();
    const inEngine = new Set<string>();
    const strays: string[] = [];
    watchDeletes(engine, (key) => {
      if (key[0] === 0x73 && key[3] === SystemKind.Outcomes && !inEngine.delete(key.toString('hex'))) {
        strays.push(key.toString('hex'));
      }
    });
    const note = (): void => {
      for (const { index } of store.outcomeRecords) {
        inEngine.add(systemKey(testShard, SystemKind.Outcomes, index).toString('hex'));
      }
    };
    const store = await StoreFixture.start({}, engine);
    await applyWrites(store, 1, 400);
    note();
    for (let sequence = 401; sequence <= crashAt; sequence++) {
      await store.apply(write(sequence));
      if (randomBetween(random, 0, 20) === 0) await store.sync();
      note();
    }
    store.engine.crash(randomBetween(random, 0, 2));
    const reached = await store.restart();
    inEngine.clear();
    note();
    t.true(reached >= 400 && reached <= crashAt);
    if (reached > tableEvery - 20) t.deepEqual(store.dump(), dumps.get(reached), `restart at ${reached}`);
    await applyWrites(store, reached + 1, last);
    t.deepEqual(store.dump(), dumps.get(last));
    t.deepEqual(strays, [], 'nothing is deleted that was not there');
    await store.restart();
    await checkKnown(t, store, 1, last);
  }
});

test('large entries leave a start few outcomes to replay, and their last writes are still known', async (t) => {
  const store = await StoreFixture.start();
  const perEntry = 500;
  const entryOf = (first: number): EntrySpec => ({
    client: 'client-1',
    ackedBelow: first,
    commands: Array.from({ length: perEntry }, (_, at) => ({ key: `k${at}`, value: 'v', sequence: first + at })),
  });
  for (let first = 1; first < 30 * perEntry; first += perEntry) {
    const outcomes = await store.apply(entryOf(first));
    await store.sync();
    t.true(store.outcomeRecords.reduce((sum, { bytes }) => sum + bytes.length, 0) < 128 * 1024);
    await store.restart();
    t.deepEqual(await store.apply(entryOf(first)), outcomes);
  }
});
