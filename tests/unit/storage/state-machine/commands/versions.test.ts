/**
 * Goal: under any commands a key has the versions that a plain list would have, and they move with it.
 * Method: random commands on a few keys are compared with a list of versions; then restarts, snapshots and digests.
 */
import test from '#ava';
import { bucketId, newestFeatureLevel as featureLevel } from '../../../../../src/base/index.js';
import { CommandKind, decodeVersions, KeyChange } from '../../../../../src/protocol/wire/index.js';
import type { VersionSelection } from '../../../../../src/storage/state-machine/index.js';
import { fc } from '../../../../support/fast-check.js';
import { bucket, type CommandSpec, StoreFixture, testShard } from '../../../../support/storage/store-fixture.js';

type Kept = { readonly revision: number; readonly kind: KeyChange; readonly value: string };

const words: readonly string[] = ['', 'put', 'delete', 'expire'];
const wordsOf = (versions: readonly Kept[]): readonly string[] =>
  versions.map(({ revision, kind, value }) => `${revision} ${words[kind]} ${value}`);

const all: VersionSelection = { upTo: 0, maxBytes: 1_000_000 };

function read(fixture: StoreFixture, key: string, versions: VersionSelection = all, nowMs = 1000) {
  return new Promise<Buffer | undefined>((resolve, reject) => {
    const keys = [{ bucketId: bucketId(bucket), key: Buffer.from(key), versions }];
    fixture.store.getMany(keys, nowMs, (error, [found]) => (error ? reject(error) : resolve(found?.value)));
  });
}

/** The versions of a key, newest first, or undefined if nothing is left of it. */
async function historyOf(fixture: StoreFixture, key: string, nowMs = 1000): Promise<readonly string[] | undefined> {
  const bytes = await read(fixture, key, all, nowMs);
  if (bytes === undefined) return undefined;
  return wordsOf(decodeVersions(bytes).versions.map((version) => ({ ...version, value: version.value.toString() })));
}

const step = fc.record({
  do: fc.constantFrom(
    'put',
    'short',
    'incr',
    'append',
    'touch',
    'delete',
    'purge',
    'wait',
    'reclaim',
    'sync',
    'restart',
  ),
  key: fc.constantFrom('a', 'b'),
  value: fc.constantFrom('1', '22', '333'),
});

/** The reference model: a list of versions per key, newest first. */
class Oracle {
  revision = 0;
  timeMs = 1000;
  readonly keys = new Map<string, Kept[]>();
  readonly endsMs = new Map<string, number>();

  constructor(private readonly maxVersions: number) {}

  add(key: string, kind: KeyChange, value = ''): void {
    const before = this.keys.get(key) ?? [];
    this.keys.set(key, [{ revision: ++this.revision, kind, value }, ...before].slice(0, this.maxVersions));
  }

  isOver(key: string): boolean {
    return (this.endsMs.get(key) ?? Number.POSITIVE_INFINITY) <= this.timeMs;
  }

  /** Records the expiry of an expired value, which precedes the write that replaces it. */
  end(key: string): void {
    if (!this.isOver(key)) return;
    this.endsMs.delete(key);
    this.add(key, KeyChange.Expire);
  }

  value(key: string): string | undefined {
    const newest = this.keys.get(key)?.[0];
    return newest?.kind === KeyChange.Put ? newest.value : undefined;
  }
}

const spec = (key: string, more: Partial<CommandSpec>): CommandSpec => ({ key, maxVersions: 3, ...more });

test('any commands leave the versions that a list would have', async (t) => {
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 40, size: 'max' }), async (steps) => {
      const fixture = await StoreFixture.start();
      const oracle = new Oracle(3);
      const apply = (key: string, more: Partial<CommandSpec>) =>
        fixture.apply({ featureLevel, timeMs: oracle.timeMs, commands: [spec(key, more)] });
      for (const { do: what, key, value } of steps) {
        const before = (): string | undefined => {
          oracle.end(key);
          return oracle.value(key);
        };
        switch (what) {
          case 'put':
          case 'short': {
            before();
            oracle.endsMs.delete(key);
            oracle.add(key, KeyChange.Put, value);
            const expiresAtMs = what === 'short' ? oracle.timeMs + 500 : 0;
            if (expiresAtMs > 0) oracle.endsMs.set(key, expiresAtMs);
            await apply(key, { value, expiresAtMs });
            break;
          }
          case 'incr':
            oracle.add(key, KeyChange.Put, String(Number(before() ?? 0) + 7));
            await apply(key, { kind: CommandKind.Increment, value: '7' });
            break;
          case 'append': {
            const longer = `${before() ?? ''}${value}`;
            // An append needs a size limit.
            const maxValueBytes = 9;
            if (longer.length <= maxValueBytes) oracle.add(key, KeyChange.Put, longer);
            await apply(key, { kind: CommandKind.Append, value, maxValueBytes });
            break;
          }
          case 'touch': {
            // A touch does nothing to an expired value.
            const old = oracle.isOver(key) ? undefined : oracle.value(key);
            if (old !== undefined) {
              oracle.add(key, KeyChange.Put, old);
              oracle.endsMs.delete(key);
            }
            await apply(key, { kind: CommandKind.Touch });
            break;
          }
          case 'delete':
            if (before() !== undefined) oracle.add(key, KeyChange.Delete);
            oracle.endsMs.delete(key);
            await apply(key, {});
            break;
          case 'purge':
            if (oracle.keys.delete(key)) oracle.revision++;
            oracle.endsMs.delete(key);
            await apply(key, { kind: CommandKind.Purge, maxVersions: 0 });
            break;
          case 'wait':
            oracle.timeMs += 400;
            break;
          case 'reclaim':
            before();
            await apply(key, { kind: CommandKind.Reclaim, expiresAtMs: 1 });
            break;
          case 'sync':
            await fixture.sync();
            break;
          case 'restart':
            await fixture.sync();
            await fixture.restart();
        }
        for (const [name, kept] of oracle.keys) {
          t.deepEqual(await historyOf(fixture, name, oracle.timeMs), wordsOf(kept));
          t.is(await fixture.readText(name, oracle.timeMs), oracle.isOver(name) ? undefined : oracle.value(name));
        }
        for (const name of ['a', 'b']) if (!oracle.keys.has(name)) t.is(await historyOf(fixture, name), undefined);
      }
      const live = [...oracle.keys.keys()].filter((key) => oracle.value(key) !== undefined).sort();
      const page = await fixture.scan({ nowMs: oracle.timeMs });
      t.deepEqual(
        page.pairs.map(({ key }) => key.toString()),
        live.filter((key) => !oracle.isOver(key)),
      );
      t.deepEqual(fixture.failures, []);
    }),
    { numRuns: 100 },
  );
});

const versioned = (fixture: StoreFixture, key: string, value?: string, maxVersions = 3, timeMs = 1000) =>
  fixture.apply({ featureLevel, timeMs, commands: [{ key, value, maxVersions }] });

test('versions follow the value into the engine, a snapshot and a digest', async (t) => {
  const fixture = await StoreFixture.start();
  for (const value of ['one', 'two', 'three', 'four']) await versioned(fixture, 'k', value);
  await versioned(fixture, 'gone', 'x');
  await versioned(fixture, 'gone');
  const expected = [await historyOf(fixture, 'k'), await historyOf(fixture, 'gone')];
  t.deepEqual(expected, [
    ['4 put four', '3 put three', '2 put two'],
    ['6 delete ', '5 put x'],
  ]);
  await fixture.sync();
  const before = fixture.dump();
  const { path, metadata } = await fixture.stageSnapshot();
  await fixture.store.installSnapshot(testShard, path, metadata);
  t.deepEqual([await historyOf(fixture, 'k'), await historyOf(fixture, 'gone')], expected);
  t.deepEqual(fixture.dump(), before);
  t.is(fixture.expiryHints, 1, 'whoever leads is to say when the versions of the removed key go');
  t.is(await fixture.readText('gone'), undefined);
});

test('a kept value can be read by revision, and a deletion has no value', async (t) => {
  const fixture = await StoreFixture.start();
  for (const value of ['one', 'two', 'three', 'four', undefined]) await versioned(fixture, 'k', value);
  const at = async (revision: number) => (await read(fixture, 'k', { revision }))?.toString();
  t.deepEqual(await Promise.all([1, 2, 3, 4, 5, 6].map(at)), [
    undefined,
    undefined,
    'three',
    'four',
    undefined,
    undefined,
  ]);
  const some = decodeVersions((await read(fixture, 'k', { upTo: 4, maxBytes: 1 })) as Buffer);
  t.deepEqual([some.versions.map(({ revision }) => revision), some.more], [[4], true]);
});

test('the oldest versions are dropped if they do not fit beside the newest', async (t) => {
  const fixture = await StoreFixture.start({ cacheBytes: 10_000_000 });
  const large = 'x'.repeat(400_000);
  for (const value of [large, 'small', large, large]) await versioned(fixture, 'k', value, 64);
  t.deepEqual(
    (await historyOf(fixture, 'k'))?.map((line) => line.slice(0, 7)),
    ['4 put x', '3 put x', '2 put s'],
  );
  await versioned(fixture, 'k', 'x'.repeat(900_000), 64);
  t.is((await historyOf(fixture, 'k'))?.length, 1);
});

test('a bucket that keeps one version drops the others at the next write, also those of deleted keys', async (t) => {
  const fixture = await StoreFixture.start();
  for (const key of ['a', 'b', 'c']) for (const value of ['1', '2', undefined]) await versioned(fixture, key, value);
  await versioned(fixture, 'a', '3', 0);
  t.deepEqual(await historyOf(fixture, 'a'), ['10 put 3']);
  t.deepEqual(await versioned(fixture, 'b', undefined, 0), [{ code: 0, revision: 0, found: false }]);
  t.is(await historyOf(fixture, 'b'), undefined);
  t.is((await historyOf(fixture, 'c'))?.length, 3);
  const purge = () => fixture.apply({ featureLevel, commands: [{ key: 'c', kind: CommandKind.Purge }] });
  t.deepEqual(await purge(), [{ code: 0, revision: 11, found: true }]);
  t.is(await historyOf(fixture, 'c'), undefined);
  t.deepEqual(await purge(), [{ code: 0, revision: 0, found: false }]);
});

test('versions of a removed key expire after another TTL of the bucket, also if a snapshot brought them', async (t) => {
  const fixture = await StoreFixture.start();
  const ttlMs = 1000;
  /** Sweeps expired keys as the leader does. */
  const sweep = async (nowMs: number): Promise<number> => {
    await fixture.sync();
    const found = await fixture.store.expiryHints.dueHints(nowMs, undefined, 100);
    const commands = found.map(({ key, expiresAtMs }) => ({
      key: key.toString(),
      kind: CommandKind.Reclaim,
      expiresAtMs,
      maxVersions: 3,
      versionsTtlMs: ttlMs,
    }));
    if (commands.length > 0) await fixture.apply({ featureLevel, timeMs: nowMs, commands });
    return commands.length;
  };
  await versioned(fixture, 'deleted', 'a');
  await versioned(fixture, 'deleted', undefined, 3, 2000);
  const expiring = { key: 'expired', value: 'b', expiresAtMs: 2500, maxVersions: 3 };
  await fixture.apply({ featureLevel, timeMs: 2000, commands: [expiring] });
  t.is(await sweep(2000), 1, 'the deletion is found');
  t.is(await sweep(2400), 0);
  t.is(await sweep(2600), 1, 'the value has expired');
  await fixture.sync();
  const { path, metadata } = await fixture.stageSnapshot();
  await fixture.store.installSnapshot(testShard, path, metadata);
  await sweep(2700);
  t.deepEqual(await historyOf(fixture, 'deleted', 2700), ['2 delete ', '1 put a']);
  t.deepEqual(await historyOf(fixture, 'expired', 2700), ['4 expire ', '3 put b']);
  await sweep(3100);
  t.is(await historyOf(fixture, 'deleted', 3100), undefined);
  t.truthy(await historyOf(fixture, 'expired', 3100));
  await sweep(3700);
  t.is(await historyOf(fixture, 'expired', 3700), undefined);
  t.is(await sweep(9000), 0, 'nothing is left to be found');
});

test('a watcher that catches up is not told that a deleted key has expired', async (t) => {
  const fixture = await StoreFixture.start();
  for (const value of ['one', undefined]) await versioned(fixture, 'deleted', value);
  await fixture.sync();
  t.is(fixture.expiryHints, 1);
  t.deepEqual(await fixture.store.expiredSince(testShard, bucketId(bucket), 0, 9000), []);
});

test('the expired keys that a watcher catches up with are read a page at a time', async (t) => {
  const fixture = await StoreFixture.start();
  const commands = Array.from({ length: 300 }, (_, at) => ({ key: `k${at}`, value: 'v', expiresAtMs: 2500 }));
  await fixture.apply({ featureLevel, timeMs: 2000, commands });
  await fixture.sync();
  const { engine } = fixture;
  const { iterate } = engine;
  let largestPage = 0;
  engine.iterate = (range) => {
    const iterator = iterate(range);
    const next: typeof iterator.next = (count, callback) => {
      largestPage = Math.max(largestPage, count);
      iterator.next(count, callback);
    };
    return { ...iterator, next };
  };
  const over = await fixture.store.expiredSince(testShard, bucketId(bucket), 100, 9000);
  t.deepEqual([over.length, over[0]?.revision, largestPage], [200, 101, 128]);
});
