/**
 * Goal: key-value separation puts the right values into value files, bounds their space, and detects corrupt files.
 * Method: real files.
 */
import { createHash } from 'node:crypto';
import { readdirSync, rmSync, statSync, truncateSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import test from '#ava';
import { type Clock, systemClock } from '../../../../src/base/index.js';
import { type Engine, openEngine } from '../../../../src/storage/engine/index.js';
import { defaultValueLimits, type ValueSeparatingEngine } from '../../../../src/storage/value-files/index.js';
import { testSeed } from '../../../support/seed.js';
import {
  drainIterator,
  type EngineChange,
  fullKeyRange,
  getValues,
  nextPairs,
  writeChanges,
} from '../../../support/storage/engine-calls.js';
import { valueEngine } from '../../../support/storage/value-engine.js';
import { inDirectory } from '../../../support/temporary-directory.js';

let drawn = 0;
/** Seeded bytes, because the content of a value decides where it is stored. */
const randomBytes = (outputLength: number): Buffer =>
  createHash('shake128', { outputLength }).update(`${testSeed} ${drawn++}`).digest();
const noise = (bytes: number): string => randomBytes(bytes).toString('latin1');
const json = (bytes: number): string =>
  JSON.stringify(Array.from({ length: bytes / 16 }, (_, at) => ({ id: at, name: `city ${at % 50}` }))).slice(0, bytes);
const keys = (count: number): string[] => Array.from({ length: count }, (_, at) => `d${String(at).padStart(4, '0')}`);
const ofKeys = { gte: Buffer.from('d'), lt: Buffer.from('e') };
const small = { ...defaultValueLimits, minFileBytes: 200_000, minTotalBytesForGc: 200_000, minSurveyPauseMs: 10 };

async function opened<T>(
  engine: ValueSeparatingEngine,
  work: (engine: ValueSeparatingEngine) => Promise<T>,
): Promise<T> {
  await engine.open();
  try {
    return await work(engine);
  } finally {
    await engine.close();
  }
}

const filesIn = (directory: string): string[] =>
  readdirSync(join(directory, 'values')).map((name) => join(directory, 'values', name));
const bytesIn = (directory: string): number =>
  filesIn(directory).reduce((sum, path) => sum + (statSync(path, { throwIfNoEntry: false })?.size ?? 0), 0);

async function until(condition: () => boolean): Promise<void> {
  while (!condition()) await sleep(10);
}

/** The bytes that this one value takes in the value files. Also checks that it reads back. */
const apartBytes = (value: string, deps = {}): Promise<number> =>
  inDirectory('values', (directory) =>
    opened(valueEngine(directory, deps), async (engine) => {
      await writeChanges(engine, [['d', value]]);
      const [read] = await getValues(engine, ['d']);
      if (read !== value) throw new Error('another value was read');
      return engine.separatedValues.metrics().bytes;
    }),
  );

test('incompressible values are separated from 512 bytes on, and text from 4 KiB on, compressed', async (t) => {
  const headBytes = 25;
  t.is(await apartBytes(noise(511)), 0);
  t.is(await apartBytes(noise(512)), 512 + headBytes);
  t.is(await apartBytes(json(4095)), 0);
  const compressed = await apartBytes(json(4096));
  t.true(compressed > 0 && compressed < 2048, `${compressed}`);
  t.is(await apartBytes(randomBytes(6000).toString('base64')), 8000 + headBytes);
});

test('values stay in the LSM tree below the feature level, and without a checksum', async (t) => {
  t.is(await apartBytes(noise(5000), { maySeparate: () => false }), 0);
  t.is(await apartBytes(noise(5000), { rules: { ranges: [], isInRanges: () => true, hasChecksum: () => false } }), 0);
});

test('values that an earlier version left in the tree are read, and move when they are written again', (t) =>
  inDirectory('values', async (directory) => {
    const [first, second] = [noise(5000), noise(5000)];
    await opened(valueEngine(directory, { maySeparate: () => false }), (one) => writeChanges(one, [['d', first]]));
    await opened(valueEngine(directory), async (engine) => {
      t.deepEqual(await getValues(engine, ['d']), [first]);
      await writeChanges(engine, [['d', second]]);
      t.deepEqual(await getValues(engine, ['d']), [second]);
      t.is(engine.separatedValues.metrics().files, 1);
    });
  }));

test('a page of an iterator holds about 256 KiB of values, however many are requested', (t) =>
  inDirectory('values', (directory) =>
    opened(valueEngine(directory), async (engine) => {
      const changes = keys(40).map((key): EngineChange => [key, noise(100_000)]);
      await writeChanges(engine, changes);
      const iterator = engine.iterate(ofKeys);
      t.is((await nextPairs(iterator, 1000)).length, 3);
      t.deepEqual(await drainIterator(iterator, 1000), changes.slice(3));
    }),
  ));

test('space is reclaimed down to 1.5 times the live data, and ranges report their approximate size', (t) =>
  inDirectory('values', (directory) =>
    opened(valueEngine(directory, { limits: small }), async (engine) => {
      const all = keys(2000).map((key): EngineChange => [key, noise(2000)]);
      for (let at = 0; at < all.length; at += 50) await writeChanges(engine, all.slice(at, at + 50));
      const kept = all.filter((_, at) => at % 2 === 0);
      await writeChanges(
        engine,
        all.flatMap(([key], at): EngineChange[] => (at % 2 === 0 ? [] : [[key, undefined]])),
      );
      t.true(bytesIn(directory) > 4_000_000);
      engine.separatedValues.startReclaiming();
      await until(() => bytesIn(directory) <= 1.5 * 2_000_000 + small.minTotalBytesForGc);
      t.deepEqual(await drainIterator(engine.iterate(ofKeys)), kept);
      t.is(engine.separatedValues.liveBytesIn(Buffer.from('e'), fullKeyRange.lt), 0);
      const ofRange = () => engine.separatedValues.liveBytesIn(ofKeys.gte, ofKeys.lt);
      await until(() => Math.abs(ofRange() - 2_000_000) < 400_000);
    }),
  ));

test('the file that is open for appending is removed once it has no live values and writes have ended', (t) =>
  inDirectory('values', (directory) =>
    opened(valueEngine(directory, { limits: small }), async (engine) => {
      engine.separatedValues.startReclaiming();
      await writeChanges(engine, [['d', noise(small.minFileBytes / 2)]]);
      t.is(filesIn(directory).length, 1);
      await writeChanges(engine, [['d', undefined]]);
      await until(() => filesIn(directory).length === 0);
      const value = noise(2000);
      await writeChanges(engine, [['d', value]]);
      t.deepEqual(await getValues(engine, ['d']), [value]);
    }),
  ));

test('on a nearly full disk a fifth of garbage is reclaimed, and a file without live data needs no free space', (t) =>
  inDirectory('values', async (directory) => {
    let hasRoom = true;
    const tight = { limits: small, isLowOnSpace: () => true, hasSpaceFor: () => hasRoom };
    await opened(valueEngine(directory, tight), async (engine) => {
      engine.separatedValues.startReclaiming();
      const all = keys(1000).map((key): EngineChange => [key, noise(2000)]);
      for (let at = 0; at < all.length; at += 50) await writeChanges(engine, all.slice(at, at + 50));
      const deletions = all.map(([key]): EngineChange => [key, undefined]);
      await writeChanges(
        engine,
        deletions.filter((_, at) => at % 5 === 0),
      );
      await until(() => bytesIn(directory) < 1_900_000);
      hasRoom = false;
      await writeChanges(engine, deletions);
      await until(() => filesIn(directory).length === 0);
      t.is(engine.separatedValues.metrics().bytes, 0);
    });
  }));

test('on a full disk a twentieth of garbage is reclaimed, and every write of the reclaimer borrows its space', (t) =>
  inDirectory('values', async (directory) => {
    let [lentBytes, freedBytes] = [0, 0];
    const lend = <T>(bytes: number, write: () => Promise<T>, freed = 0): Promise<T> => {
      lentBytes += bytes;
      freedBytes += freed;
      return write();
    };
    const full = { limits: small, isLowOnSpace: () => true, isFull: () => true, lender: { lend } };
    await opened(valueEngine(directory, full), async (engine) => {
      const all = keys(1000).map((key): EngineChange => [key, noise(2000)]);
      for (let at = 0; at < all.length; at += 50) await writeChanges(engine, all.slice(at, at + 50));
      const before = bytesIn(directory);
      await writeChanges(
        engine,
        all.slice(0, 50).map(([key]): EngineChange => [key, undefined]),
      );
      engine.separatedValues.startReclaiming();
      await until(() => freedBytes > 0 && bytesIn(directory) < before - 90_000);
      t.true(lentBytes >= bytesIn(directory) - before + freedBytes, `${lentBytes} lent, ${freedBytes} freed`);
      t.deepEqual(await drainIterator(engine.iterate(ofKeys)), all.slice(50));
    });
  }));

test('a writer that never pauses does not outrun the reclaimer', (t) =>
  inDirectory('values', (directory) =>
    opened(
      valueEngine(directory, { limits: { ...small, minFileBytes: 50_000, sliceBytes: 10_000 } }),
      async (engine) => {
        engine.separatedValues.startReclaiming();
        const [all, value] = [keys(1000), noise(2000)];
        for (let at = 0; at < all.length; at += 25)
          await writeChanges(
            engine,
            all.slice(at, at + 25).map((key): EngineChange => [key, value]),
          );
        let peakBytes = 0;
        for (let round = 0; round < 60; round++) {
          const changes = Array.from(
            { length: 50 },
            (): EngineChange => [all[randomBytes(2).readUInt16BE() % all.length] as string, value],
          );
          await writeChanges(engine, changes);
          peakBytes = Math.max(peakBytes, engine.separatedValues.metrics().bytes);
        }
        // The bound, and one batch of a twentieth.
        t.true(peakBytes <= 1.55 * 2_025_000, `${peakBytes}`);
      },
    ),
  ));

test('after a start, writers of large values do not wait for the first survey', (t) =>
  inDirectory('values', async (directory) => {
    const all = keys(200).map((key): EngineChange => [key, noise(2000)]);
    await opened(valueEngine(directory, { limits: small }), (engine) => writeChanges(engine, all));
    const tree = openEngine('classic-level', directory);
    const getMany = tree.getMany.bind(tree);
    const held: Parameters<Engine['getMany']>[] = [];
    await opened(valueEngine(directory, { limits: small, tree }), async (engine) => {
      tree.getMany = (...lookUp) => void held.push(lookUp);
      engine.separatedValues.startReclaiming();
      const order: string[] = [];
      const large = writeChanges(engine, [['d', noise(2000)]]).then(() => order.push('large'));
      await writeChanges(engine, [['d0000', undefined]]).then(() => order.push('delete'));
      t.true(held.length > 0, 'the survey is still running');
      tree.getMany = getMany;
      for (const lookUp of held) getMany(...lookUp);
      await large;
      t.deepEqual(order, ['large', 'delete']);
    });
  }));

test('a slow survey does not put off the next one once the disk is short of space', (t) =>
  inDirectory('values', async (directory) => {
    const hourMs = 3_600_000;
    let [skippedMs, isShort] = [0, false];
    const nowMs = (): number => systemClock.nowMs() + skippedMs;
    const clock: Clock = Object.assign(Object.create(systemClock), { nowMs });
    const deps = { limits: small, clock, isLowOnSpace: () => isShort };
    await opened(valueEngine(directory, deps), async (engine) => {
      const all = keys(200).map((key): EngineChange => [key, noise(2000)]);
      await writeChanges(engine, all);
      engine.separatedValues.startReclaiming();
      // The first survey has begun, and takes an hour.
      skippedMs += hourMs;
      await until(() => engine.separatedValues.liveBytesIn(ofKeys.gte, ofKeys.lt) > 0);
      await writeChanges(
        engine,
        all.map(([key]): EngineChange => [key, undefined]),
      );
      skippedMs += 2 * hourMs;
      isShort = true;
      await until(() => filesIn(directory).length === 0);
      t.is(engine.separatedValues.metrics().bytes, 0);
    });
  }));

test('an open iterator keeps the files that it may read, and no later ones', (t) =>
  inDirectory('values', (directory) =>
    opened(valueEngine(directory, { limits: small }), async (engine) => {
      engine.separatedValues.startReclaiming();
      const first = noise(250_000);
      await writeChanges(engine, [['d', first]]);
      const iterator = engine.iterate(ofKeys);
      for (let left = 10; left > 0; left--) await writeChanges(engine, [['d', noise(250_000)]]);
      await until(() => filesIn(directory).length === 2);
      t.deepEqual(await drainIterator(iterator), [['d', first]]);
      await until(() => filesIn(directory).length === 1);
    }),
  ));

for (const [what, damage, problem] of [
  ['missing', (path: string) => rmSync(path), /^00000001\.values is missing$/],
  ['cut short', (path: string) => truncateSync(path, 100), /^00000001\.values has 100 bytes instead of 5025$/],
] as const) {
  test(`a file that is ${what} is reported at startup, and yields no wrong values`, (t) =>
    inDirectory('values', async (directory) => {
      await opened(valueEngine(directory), (engine) => writeChanges(engine, [['d', noise(5000)]]));
      damage(filesIn(directory)[0] as string);
      await opened(valueEngine(directory), async (engine) => {
        t.regex((await engine.separatedValues.findDamagedFiles()).join(), problem);
        await t.throwsAsync(getValues(engine, ['d']), { message: /^Corruption: 00000001\.values lacks/ });
        const [[, shown] = []] = await drainIterator(engine.iterate(ofKeys));
        t.is(shown?.charCodeAt(0), 0x80);
      });
    }));
}

test('a look-up can skip large values, compressed or not, and tells their sizes', (t) =>
  inDirectory('values', (directory) =>
    opened(valueEngine(directory), async (engine) => {
      const values = [noise(20_000), 'x'.repeat(50_000), noise(1000), json(8000)];
      await writeChanges(
        engine,
        keys(4).map((key, at) => [key, values[at]]),
      );
      const skipped: number[][] = [];
      const skipping = { maxBytes: 16_384, onSkipped: (at: number, bytes: number) => skipped.push([at, bytes]) };
      const asked = keys(4).map((key) => Buffer.from(key));
      const found = await new Promise<readonly (Buffer | undefined)[]>((resolve) =>
        engine.getMany(asked, (_, some) => resolve(some), skipping),
      );
      t.deepEqual(
        found.map((value) => value?.toString('latin1')),
        [undefined, undefined, values[2], values[3]],
      );
      t.deepEqual(skipped, [
        [0, 20_000],
        [1, 50_000],
      ]);
    }),
  ));
