/**
 * Goal: the right ranges are compacted at the right time. conformance/deleted-keys.test.ts tests the effect of a
 * compaction on the engines.
 */
import test from '#ava';
import { shardId } from '../../../../../src/base/index.js';
import { DeletionSampler, type Engine } from '../../../../../src/storage/engine/index.js';
import { Compactor } from '../../../../../src/storage/state-machine/maintenance/compactor.js';
import { SystemKind, systemKey } from '../../../../../src/storage/state-machine/records/keys.js';
import { writeChanges } from '../../../../support/storage/engine-calls.js';
import { memoryEngine } from '../../../../support/storage/memory-engine.js';
import { VirtualClock } from '../../../../support/virtual-clock.js';

const nameOf = (kind: string, i: number): string => `${kind}${String(i).padStart(6, '0')}`;
const namesOf = (kind: string, count: number): string[] => Array.from({ length: count }, (_, i) => nameOf(kind, i));

function fixture() {
  const memory = memoryEngine();
  const clock = new VirtualClock();
  const compacted: string[] = [];
  const iterators = { count: 0 };
  const room = { freeBytes: Number.POSITIVE_INFINITY, tookMs: 0, rangeBytes: 0, isDeleting: false };
  let deletions = new DeletionSampler();
  let compactor: Compactor | undefined;
  const engine: Engine = {
    ...memory,
    iterate(range) {
      iterators.count++;
      return memory.iterate(range);
    },
    approximateBytes: async () => room.rangeBytes,
    compactRange: (gte, lt) => {
      const from = gte.toString('latin1');
      const to = lt.toString('latin1').replace(/\xff+$/, '');
      compacted.push(`${from}-${to}`);
      return room.tookMs === 0 ? Promise.resolve() : new Promise((resolve) => clock.after(room.tookMs, resolve));
    },
  };
  return {
    clock,
    compacted,
    room,
    iterators,
    put: (keys: readonly string[]) =>
      writeChanges(
        engine,
        keys.map((key) => [key, 'value']),
      ),
    /** Deletes keys as a real engine does. */
    async delete(keys: readonly string[]): Promise<void> {
      await writeChanges(
        engine,
        keys.map((key) => [key, undefined]),
      );
      deletions.add(keys.flatMap((key) => deletions.sample(Buffer.from(key)) ?? []));
    },
    /** Starts as a new process would. */
    async start(): Promise<void> {
      await compactor?.stop();
      deletions = new DeletionSampler();
      const isMassDeletionRunning = (): boolean => room.isDeleting;
      compactor = new Compactor({
        engine,
        deletions,
        clock,
        isMassDeletionRunning,
        freeBytes: async () => room.freeBytes,
      });
      await compactor.start();
    },
    stop: () => compactor?.stop(),
    /** Advances time. The engine responds in real time. */
    async wait(ms: number): Promise<void> {
      for (let at = 0; at < ms; at += 250) {
        await clock.advance(250);
        for (let turn = 0; turn < 20; turn++) await new Promise((resolve) => setImmediate(resolve));
      }
    },
  };
}

const isFromTo = (range: string | undefined, kind: string, from: number, to: number): boolean => {
  const [first = '', last = ''] = (range ?? '').split('-');
  return (
    first >= nameOf(kind, from) &&
    first < nameOf(kind, from + 40) &&
    last <= nameOf(kind, to) &&
    last > nameOf(kind, to - 40)
  );
};

test('a large range is compacted piece by piece', async (t) => {
  const f = fixture();
  await f.start();
  const keys = namesOf('k', 10_000);
  await f.put(keys);
  f.room.rangeBytes = 2 ** 40;
  await f.delete(keys);
  await f.wait(30_000);
  t.true(f.compacted.length > 1, f.compacted.join(' '));
  t.deepEqual(f.compacted, [...f.compacted].sort(), 'none overlaps another');
  t.true(isFromTo(`${f.compacted[0]?.split('-')[0]}-${f.compacted.at(-1)?.split('-')[1]}`, 'k', 0, 10_000));
});

test('compactions wait for the end of a mass deletion, for two minutes at most', async (t) => {
  const f = fixture();
  await f.start();
  await f.wait(200_000);
  f.room.isDeleting = true;
  await f.delete(namesOf('k', 4000));
  await f.wait(110_000);
  t.is(f.compacted.length, 0);
  await f.wait(20_000);
  t.is(f.compacted.length, 1);
  await f.delete(namesOf('l', 4000));
  await f.wait(60_000);
  t.is(f.compacted.length, 1);
  f.room.isDeleting = false;
  await f.wait(2000);
  t.is(f.compacted.length, 2);
});

test('a range of deleted keys is compacted, the keys around it are not', async (t) => {
  const f = fixture();
  await f.start();
  const keys = namesOf('k', 10_000);
  await f.put(keys);
  await f.delete(keys.slice(2000, 6000));
  await f.wait(10_000);
  t.is(f.compacted.length, 1, f.compacted.join(' '));
  t.true(isFromTo(f.compacted[0], 'k', 2000, 6000), f.compacted[0]);
  await f.wait(120_000);
  t.is(f.compacted.length, 1, 'once');
  await f.stop();
});

test('a long run of tombstones is stepped over a few times, not once for each of its parts', async (t) => {
  const f = fixture();
  await f.start();
  const keys = namesOf('k', 20_000);
  await f.put([...keys, 'live']);
  await f.delete(keys);
  await f.wait(10_000);
  t.true(isFromTo(f.compacted[0], 'k', 0, 20_000), f.compacted[0]);
  t.true(f.iterators.count <= 3, `${f.iterators.count} iterators`);
  await f.stop();
});

test('a small number of deleted keys waits half a minute, and a smaller one is never compacted', async (t) => {
  const f = fixture();
  await f.start();
  await f.delete(namesOf('few', 400));
  await f.wait(120_000);
  t.deepEqual(f.compacted, []);
  await f.delete(namesOf('more', 600));
  await f.wait(60_000);
  t.is(f.compacted.length, 1);
  await f.stop();
});

test('deleted keys scattered among live ones are left to the engine', async (t) => {
  const f = fixture();
  await f.start();
  const keys = namesOf('k', 8000);
  await f.put(keys);
  await f.delete(keys.filter((_, i) => i % 2 === 0));
  await f.wait(60_000);
  t.deepEqual(f.compacted, []);
  await f.stop();
});

test('a few keys that are repeatedly written and deleted are not a deleted range', async (t) => {
  const f = fixture();
  await f.start();
  for (let i = 0; i < 400; i++) await f.delete(namesOf('lock', 20));
  await f.wait(60_000);
  t.deepEqual(f.compacted, []);
  await f.stop();
});

test('compaction waits until the disk has free space for it', async (t) => {
  const f = fixture();
  await f.start();
  f.room.freeBytes = 1_000_000;
  await f.delete(namesOf('k', 5000));
  await f.wait(90_000);
  t.deepEqual(f.compacted, []);
  f.room.freeBytes = 1_000_000_000;
  await f.wait(90_000);
  t.is(f.compacted.length, 1);
  await f.stop();
});

test('slow compactions are rare with few deletions, and more frequent with many', async (t) => {
  const compactionsOf = async (deletedASecond: number): Promise<number> => {
    const f = fixture();
    f.room.tookMs = 1000;
    await f.start();
    for (let second = 0; second < 60; second++) {
      await f.delete(namesOf(`s${nameOf('', second)}-`, deletedASecond));
      await f.wait(1000);
    }
    const { length } = f.compacted;
    f.room.tookMs = 0;
    await f.wait(2000);
    await f.stop();
    return length;
  };
  const [few, many] = [await compactionsOf(200), await compactionsOf(4000)];
  t.true(few >= 1 && few <= 2, `${few} with 200 a second`);
  t.true(many >= 4 && many <= 7, `${many} with 4000 a second`);
});

test('pending compactions survive a restart', async (t) => {
  const f = fixture();
  await f.start();
  await f.delete(namesOf('k', 3000));
  await f.start();
  await f.wait(60_000);
  t.is(f.compacted.length, 1);
  t.true(isFromTo(f.compacted[0], 'k', 0, 3000), f.compacted[0]);
  await f.start();
  await f.wait(60_000);
  t.is(f.compacted.length, 1, 'and not again');
  await f.stop();
});

test('deleted outcome records start no compaction, unlike other records of a shard', async (t) => {
  const compactionsAfter = async (kind: SystemKind): Promise<number> => {
    const f = fixture();
    await f.start();
    await f.delete(namesOf(systemKey(shardId(1), kind).toString('latin1'), 5000));
    await f.wait(30_000);
    return f.compacted.length;
  };
  t.is(await compactionsAfter(SystemKind.Outcomes), 0);
  t.is(await compactionsAfter(SystemKind.Removals), 1);
});
