/**
 * Goal: snapshots are taken and installed correctly, also when either step is interrupted (tests/unit/pitfalls.md 30, 31,
 * 32).
 */
import { join } from 'node:path';
import test from '#ava';
import { RingraftError, shardId } from '../../../../../src/base/index.js';
import type { EngineBatch, EngineIterator } from '../../../../../src/storage/engine/index.js';
import { nodeSnapshotFiles, type SnapshotPreload } from '../../../../../src/storage/state-machine/index.js';
import { drainIterator, fullKeyRange } from '../../../../support/storage/engine-calls.js';
import { memoryEngine } from '../../../../support/storage/memory-engine.js';
import { StoreFixture, testShard } from '../../../../support/storage/store-fixture.js';
import { inDirectory } from '../../../../support/temporary-directory.js';

/** A shard with values, deletions, sessions and expiry. */
async function filled(count: number, tag: string): Promise<StoreFixture> {
  const store = await StoreFixture.start();
  for (let at = 0; at < count; at++) {
    await store.apply({
      client: `client-${at % 3}`,
      commands: [
        { key: `k${at}`, value: `${tag}${at}`.repeat(1 + (at % 40)), sequence: at + 1 },
        { key: `gone${at % 5}`, value: tag, expiresAtMs: 5000 },
        { key: `gone${(at + 1) % 5}` },
      ],
    });
  }
  await store.sync();
  return store;
}

const isCorrupt = (error: unknown): boolean => error instanceof RingraftError && error.code === 'CORRUPT';

/** The shard's key-value pairs, without the installation intent record. */
const stateOf = (store: StoreFixture): readonly string[] => store.dump().filter((pair) => !pair.startsWith('73000104'));

test('an installed snapshot is the same state, byte for byte, and repeated commands stay known', async (t) => {
  const source = await filled(60, 'new');
  const target = await filled(25, 'old');
  for (const chunkBytes of [1, 100, 1_000_000]) {
    const { path, metadata } = await source.stageSnapshot(target.files, chunkBytes);
    t.is(metadata.index, 60);
    await target.store.installSnapshot(testShard, path, metadata);
    t.deepEqual(target.dump(), source.dump());
    t.is(target.files.staged.size, 0);
  }
  t.is(await target.readText('k59'), await source.readText('k59'));
  t.deepEqual((await target.scan()).pairs, (await source.scan()).pairs);
  target.nextIndex = 61;
  const repeated = { client: 'client-2', commands: [{ key: 'k59', value: 'again', sequence: 60 }] };
  t.deepEqual(await target.apply(repeated), await source.apply(repeated));
  t.not(await target.readText('k59'), 'again');
});

test('no empty value goes to the engine, whose binding leaks a copy of each', async (t) => {
  const source = await StoreFixture.start();
  await source.apply({
    commands: [
      { key: 'a', value: '', expiresAtMs: 5000 },
      { key: 'b', value: '' },
    ],
  });
  await source.sync();
  const target = await StoreFixture.start();
  const { path, metadata } = await source.stageSnapshot(target.files, 100);
  await target.store.installSnapshot(testShard, path, metadata);
  for (const store of [source, target]) {
    const pairs = await drainIterator(store.engine.iterate(fullKeyRange));
    const empty = pairs.filter(([, value]) => value === '').map(([key]) => key);
    t.deepEqual(empty, []);
    t.is(pairs.filter(([key]) => key.startsWith('i') || key.startsWith('x')).length, 3);
  }
});

test('a snapshot shows one position, whatever is applied while it is read', async (t) => {
  const source = await filled(40, 'x');
  const still = source.dump();
  const staged = source.stageSnapshot(source.files, 64);
  for (let at = 0; at < 20; at++) {
    await source.apply({ commands: [{ key: `k${at}` }, { key: `later${at}`, value: 'y' }] });
    await new Promise((resolve) => setImmediate(resolve));
  }
  const { path, metadata } = await staged;
  const target = await StoreFixture.start();
  target.files.staged.set(path, source.files.staged.get(path) as Buffer);
  await target.store.installSnapshot(testShard, path, metadata);
  t.is(metadata.index, 40);
  t.deepEqual(target.dump(), still);
});

test('the cache forgets what an installed snapshot replaced', async (t) => {
  const source = await filled(10, 'new');
  const target = await filled(20, 'old');
  t.is(await target.readText('k15'), 'old15'.repeat(16));
  t.is(await target.readText('k0'), 'old0');
  const { path, metadata } = await source.stageSnapshot(target.files);
  await target.store.installSnapshot(testShard, path, metadata);
  t.is(await target.readText('k15'), undefined);
  t.is(await target.readText('k0'), 'new0');
});

test('a late read that overlaps a snapshot installation does not stay in the cache', async (t) => {
  const source = await filled(10, 'new');
  const target = await filled(400, 'old');
  await target.sync();
  // The restart empties the cache, so that every read goes to the engine.
  await target.restart();
  const { path, metadata } = await source.stageSnapshot(target.files);
  const { engine } = target;
  const getMany = engine.getMany.bind(engine);
  const held: (() => void)[] = [];
  engine.getMany = (keys, callback) => {
    const isLate = keys.some((key) => key[0] !== 0x73);
    getMany(keys, (error, values) => {
      if (isLate) held.push(() => callback(error, values));
      else callback(error, values);
    });
  };
  const reads = [target.readText('k0'), target.readText('k399')];
  let isInstalling = true;
  const installed = target.store.installSnapshot(testShard, path, metadata).finally(() => {
    isInstalling = false;
  });
  for (; isInstalling; await new Promise((resolve) => setImmediate(resolve))) {
    reads.push(target.readText('k0'), target.readText('k5'), target.readText('k399'));
  }
  await installed;
  engine.getMany = getMany;
  for (const respond of held) respond();
  const found = await Promise.all(reads);
  t.true(found.includes('old0'));
  t.is(await target.readText('k0'), 'new0');
  t.is((await target.readText('k5'))?.slice(0, 4), 'new5');
  t.is(await target.readText('k399'), undefined);
});

test('pitfall 31: a snapshot that is incomplete or not the announced one leaves the state untouched', async (t) => {
  const source = await filled(12, 'new');
  const target = await filled(5, 'old');
  const before = target.dump();
  const { path, metadata } = await source.stageSnapshot(target.files, 50);
  const whole = target.files.staged.get(path) as Buffer;
  const install = (bytes: Buffer | undefined, expected = metadata): Promise<void> => {
    if (bytes === undefined) target.files.staged.delete(path);
    else target.files.staged.set(path, bytes);
    return target.store.installSnapshot(testShard, path, expected);
  };
  const refused = async (attempt: Promise<void>, what: string): Promise<void> => {
    t.true(isCorrupt(await t.throwsAsync(attempt, undefined, what)), what);
    t.deepEqual(target.dump(), before, what);
  };
  await refused(install(whole, { ...metadata, index: 11 }), 'another index');
  await refused(install(whole, { ...metadata, term: 2 }), 'another term');
  await refused(install(undefined), 'no file');
  await refused(install(Buffer.concat([whole, Buffer.from('T')])), 'more after the end');
  for (let cut = 0; cut < whole.length; cut += 13) await refused(install(whole.subarray(0, cut)), `cut at ${cut}`);
  for (let at = 0; at < whole.length; at += 7) {
    const flipped = Buffer.from(whole);
    flipped[at] = (flipped[at] as number) ^ (1 << (at % 8));
    await refused(install(flipped), `flip in byte ${at}`);
  }
  await target.restart();
  t.deepEqual(target.dump(), before);
});

/** Simulates a crash at the nth engine batch from now on. */
function stopAtBatch(store: StoreFixture, number: number, keep: number): { readonly stopped: Promise<void> } {
  const { engine } = store;
  const original = engine.batch.bind(engine);
  let left = number;
  let stop: () => void = () => {};
  const stopped = new Promise<void>((resolve) => {
    stop = resolve;
  });
  engine.batch = (): EngineBatch => {
    const batch = original();
    return {
      put: (key, value) => batch.put(key, value),
      delete: (key) => batch.delete(key),
      get size() {
        return batch.size;
      },
      write(sync, callback) {
        if (left > 0) {
          left--;
          batch.write(sync, callback);
          return;
        }
        // The process has crashed: this batch is never written, and never completes.
        engine.batch = original;
        engine.crash(keep);
        stop();
      },
    };
  };
  return { stopped };
}

test('pitfall 30: a crash at any batch of an installation leaves the old state or is recovered', async (t) => {
  const source = await filled(700, 'new');
  const [before, after] = [(await filled(30, 'old')).dump(), source.dump()];
  const ends = new Set<string>();
  let finished = false;
  for (let batches = 0; !finished; batches++) {
    for (const keep of [0, 1, 3]) {
      const target = await filled(30, 'old');
      const { path, metadata } = await source.stageSnapshot(target.files, 100_000);
      const { stopped } = stopAtBatch(target, batches, keep);
      const installed = target.store.installSnapshot(testShard, path, metadata).then(() => true);
      finished = await Promise.race([installed, stopped.then(() => false)]);
      const staged = target.files.staged.get(path);
      const isUntouched = stateOf(target).length === before.length && !finished;
      const appliedIndex = await target.restart();
      const state = target.dump();
      if (appliedIndex === 30) {
        t.deepEqual(state, before);
        t.true(isUntouched);
      } else {
        t.is(appliedIndex, 700, `stopped at batch ${batches}, ${keep} kept`);
        t.deepEqual(state, after);
        t.false(target.files.staged.has(path));
      }
      ends.add(`${appliedIndex} ${staged !== undefined}`);
      t.is(await target.readText('k3'), appliedIndex === 30 ? 'old3'.repeat(4) : 'new3'.repeat(4));
    }
    t.true(batches < 50, 'the installation ends');
  }
  t.deepEqual([...ends].sort(), ['30 true', '700 false', '700 true']);
});

test('pitfall 30: an interrupted installation whose staged bytes are lost requests another snapshot', async (t) => {
  const source = await filled(700, 'new');
  const target = await filled(30, 'old');
  const { path, metadata } = await source.stageSnapshot(target.files, 100_000);
  const { stopped } = stopAtBatch(target, 3, 5);
  void target.store.installSnapshot(testShard, path, metadata);
  await stopped;
  target.files.staged.delete(path);
  for (let restart = 0; restart < 2; restart++) {
    await target.restart();
    const position = await target.store.openShard(testShard);
    t.true(position.needsSnapshot);
  }
  const again = await source.stageSnapshot(target.files, 100_000);
  await target.store.installSnapshot(testShard, again.path, again.metadata);
  t.deepEqual(target.dump(), source.dump());
  target.engine.crash();
  t.is(await target.restart(), 700);
  t.false((await target.store.openShard(testShard)).needsSnapshot);
});

const noPauses = { pace: async () => {} };

async function snapshotBytes(source: StoreFixture) {
  const { path, metadata } = await source.stageSnapshot(source.files, 100_000);
  return { bytes: source.files.staged.get(path) as Buffer, metadata };
}

async function preload(target: StoreFixture, bytes: Buffer): Promise<SnapshotPreload> {
  const started = target.store.stateReplacer.preload(testShard) as SnapshotPreload;
  for (let at = 0; at < bytes.length; at += 10_000) await started.add(bytes.subarray(at, at + 10_000), noPauses);
  return started;
}

/** A shard whose snapshot takes several engine batches. */
async function large(): Promise<StoreFixture> {
  const source = await filled(3, 'new');
  const commands = Array.from({ length: 3300 }, (_, at) => ({ key: `${'long'.repeat(at % 20)}${at}`, value: 'v' }));
  await source.apply({ commands });
  await source.sync();
  return source;
}

test('a snapshot reads a few hundred pairs at a time, and only while its caller waits for a chunk', async (t) => {
  const source = await large();
  const { engine } = source;
  const { iterate } = engine;
  let readPairs = 0;
  let largestRead = 0;
  let readsInFlight = 0;
  engine.iterate = (range) => {
    const iterator = iterate(range);
    const next: EngineIterator['next'] = (count, callback) => {
      readsInFlight++;
      iterator.next(count, (error, pairs) => {
        readsInFlight--;
        readPairs += pairs.length;
        largestRead = Math.max(largestRead, pairs.length);
        callback(error, pairs);
      });
    };
    return { next, seek: (key) => iterator.seek(key), close: (callback) => iterator.close(callback) };
  };
  const snapshot = await source.store.createSnapshot(testShard);
  while ((await snapshot.nextChunk(20_000)) !== undefined) t.is(readsInFlight, 0);
  await snapshot.close();
  t.true(readPairs > 3300);
  t.is(largestRead, 256);
});

test('compaction debt slows a preload, but not the installation of a staged snapshot', async (t) => {
  const source = await large();
  const { bytes, metadata } = await snapshotBytes(source);
  const targetWithDebt = async () => {
    const counts = { debtChecks: 0 };
    const compactionDebt = () => {
      counts.debtChecks++;
      return { bytes: 600e6, isBehind: true };
    };
    return { counts, target: await StoreFixture.start({}, Object.assign(memoryEngine(), { compactionDebt })) };
  };
  const preloaded = await targetWithDebt();
  await preloaded.target.store.installSnapshot(testShard, await preload(preloaded.target, bytes), metadata);
  t.true(preloaded.counts.debtChecks > 0);
  const staged = await targetWithDebt();
  const { path } = await source.stageSnapshot(staged.target.files, 100_000);
  await staged.target.store.installSnapshot(testShard, path, metadata);
  t.is(staged.counts.debtChecks, 0);
  for (const { target } of [preloaded, staged]) t.deepEqual(stateOf(target), stateOf(source));
});

test('only an empty shard is preloaded, and a crash at any batch leaves it empty or complete', async (t) => {
  const source = await large();
  t.is(source.store.stateReplacer.preload(testShard), undefined);
  const { bytes, metadata } = await snapshotBytes(source);
  let partial = 0;
  for (let batches = 0, isFinished = false; !isFinished; batches++) {
    for (const keep of [0, 2]) {
      const target = await StoreFixture.start();
      const { stopped } = stopAtBatch(target, batches, keep);
      const installed = preload(target, bytes).then((whole) =>
        target.store.installSnapshot(testShard, whole, metadata),
      );
      isFinished = await Promise.race([installed.then(() => true), stopped.then(() => false)]);
      if (!isFinished && target.dump().length > 1000) partial++;
      if (isFinished) t.deepEqual((await target.scan()).pairs, (await source.scan()).pairs);
      if (isFinished) target.engine.crash();
      t.is(await target.restart(), isFinished ? metadata.index : 0);
      t.false(target.store.positionOf(testShard).needsSnapshot, 'the replica keeps its id and its vote');
      t.deepEqual(target.dump(), isFinished ? source.dump() : []);
    }
  }
  t.true(partial > 0);
});

test('an entry aborts a preload, and is applied to an empty shard', async (t) => {
  const { bytes, metadata } = await snapshotBytes(await large());
  const [target, expected] = [await StoreFixture.start(), await StoreFixture.start()];
  const whole = await preload(target, bytes);
  const entry = { commands: [{ key: 'k1', value: 'first', absent: true }] };
  t.deepEqual(await target.apply(entry), await expected.apply(entry));
  t.false(whole.isActive);
  t.throws(() => whole.verify(metadata), { message: /no longer waits/ });
  for (const store of [target, expected]) await store.sync();
  t.deepEqual(target.dump(), expected.dump());
});

test('a staged snapshot or a removal that follows a preload leaves nothing of it', async (t) => {
  const { bytes } = await snapshotBytes(await large());
  const [other, replaced, removed] = [await filled(2, 'other'), await StoreFixture.start(), await StoreFixture.start()];
  await preload(replaced, bytes);
  const { path, metadata } = await other.stageSnapshot(replaced.files);
  await replaced.store.installSnapshot(testShard, path, metadata);
  t.deepEqual(replaced.dump(), other.dump());
  await preload(removed, bytes);
  await removed.store.removeShard(testShard);
  t.deepEqual(removed.dump(), []);
});

test('a preload refuses a key outside its shard before the checksum is known', async (t) => {
  const { bytes } = await snapshotBytes(await filled(12, 'new'));
  const otherShard = await StoreFixture.start();
  await otherShard.store.openShard(shardId(2));
  const ofOtherShard = otherShard.store.stateReplacer.preload(shardId(2)) as SnapshotPreload;
  await t.throwsAsync(ofOtherShard.add(bytes, noPauses), { message: /key of another shard/ });
  const narrow = await StoreFixture.start();
  narrow.store.setArcResolver(() => ({ start: 0, end: 1 }));
  await t.throwsAsync(preload(narrow, bytes), { message: /key of another shard/ });
});

test('a snapshot tells how much of it has been read', async (t) => {
  const source = await large();
  const { bytes } = await snapshotBytes(source);
  const snapshot = await source.store.createSnapshot(testShard);
  for (let read = 0; read < bytes.length;) {
    read += ((await snapshot.nextChunk(20_000)) as Buffer).length;
    t.true(
      Math.abs((snapshot.progress as number) - read / bytes.length) < 0.05,
      `${snapshot.progress} at byte ${read}`,
    );
  }
  await snapshot.close();
});

test('a shard that applied nothing has no snapshot', async (t) => {
  const store = await StoreFixture.start();
  const error = await t.throwsAsync(store.store.createSnapshot(testShard), { instanceOf: RingraftError });
  t.is(error.code, 'NOT_FOUND');
});

test('a snapshot and a shard removal cover every bucket with data, whether or not the node knows it', async (t) => {
  const joined = await StoreFixture.start();
  await joined.apply({ commands: [{ key: 'k', value: 'v' }] });
  await joined.sync();
  const target = await filled(5, 'old');
  const { path, metadata } = await joined.stageSnapshot(target.files);
  await target.store.installSnapshot(testShard, path, metadata);
  t.is(await target.readText('k'), 'v');
  t.deepEqual(target.dump(), joined.dump());
  await joined.store.clearShard(testShard);
  t.deepEqual(joined.dump(), []);
});

test('pitfall 32: staged files hold what was appended, take no name in use, and are deleted if abandoned', (t) =>
  inDirectory('staging', async (directory) => {
    const files = nodeSnapshotFiles(join(directory, 'staging'));
    const first = await files.create(testShard);
    await first.append(Buffer.from('one '));
    await first.append(Buffer.from('two'));
    const { path } = await first.finish();
    const other = await nodeSnapshotFiles(join(directory, 'staging')).create(testShard);
    await other.append(Buffer.from('other'));
    const staged = await other.finish();
    t.not(staged.path, path);
    const text = async (name: string): Promise<string | undefined> => {
      const stream = await files.read(name);
      if (stream === undefined) return undefined;
      const chunks: Buffer[] = [];
      for await (const piece of stream) chunks.push(piece);
      return Buffer.concat(chunks).toString();
    };
    t.is(await text(path), 'one two');
    t.is(await text(staged.path), 'other');
    const abandoned = await files.create(testShard);
    await abandoned.append(Buffer.from('x'));
    await abandoned.abandon();
    await files.remove(path);
    await files.remove(path);
    t.is(await text(path), undefined);
  }));
