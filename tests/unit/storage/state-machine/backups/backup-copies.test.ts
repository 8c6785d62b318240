/**
 * Goal: a backup copy holds the state at its barrier, despite later writes and wherever reading resumes, and a restore
 * reproduces that state. Method: stores over the in-memory engine.
 */
import test, { type ExecutionContext } from '#ava';
import { replicaId } from '../../../../../src/base/index.js';
import {
  type CheckpointPart,
  CommandKind,
  type DecidedAttempt,
  encodeBarrier,
  encodeRestoredKey,
  KeyChange,
} from '../../../../../src/protocol/wire/index.js';
import { maxFastPathLineBytes } from '../../../../../src/storage/state-machine/backups/line-buffer.js';
import {
  decodeRemovalsFrom,
  encodeRemovalsFrom,
  hasAllRemovalsSince,
} from '../../../../../src/storage/state-machine/changes/removals.js';
import { formatFor } from '../../../../../src/storage/state-machine/formats/entry-rules.js';
import { listOf } from '../../../../support/list-of.js';
import { type EntrySpec, StoreFixture, testShard } from '../../../../support/storage/store-fixture.js';

const cut = 'one';
const level = 10;

async function started(t: ExecutionContext, ...entries: readonly EntrySpec[]): Promise<StoreFixture> {
  const fixture = await StoreFixture.start();
  fixture.store.checkpoints.localReplicaId = () => replicaId(2);
  t.teardown(() => fixture.store.close());
  for (const entry of entries) await fixture.apply({ featureLevel: level, ...entry });
  return fixture;
}

async function takeCopy(fixture: StoreFixture, replica = 2): Promise<void> {
  const value = encodeBarrier({ cut, replicaId: replica }).toString('latin1');
  await fixture.apply({ featureLevel: level, commands: [{ key: '', kind: CommandKind.Barrier, value }] });
  await fixture.sync();
}

async function linesOf(
  { store }: StoreFixture,
  part: CheckpointPart,
  maxBytes = 100_000,
  decided: readonly DecidedAttempt[] = [],
): Promise<readonly Record<string, unknown>[]> {
  const lines: string[] = [];
  for (let after: string | undefined; ;) {
    const piece = await store.checkpoints.read(cut, testShard, { part, after, decided }, maxBytes);
    if (piece === undefined) throw new Error('there is no copy');
    lines.push(...piece.lines.toString().split('\n').slice(0, -1));
    if (piece.next === undefined) return lines.map((line) => JSON.parse(line) as Record<string, unknown>);
    after = piece.next;
  }
}

test('a chunk ends with a page of the engine, and stays intact while the next ones are read', async (t) => {
  const keys = Array.from({ length: 1200 }, (_, at) => `key-${at}`);
  const fixture = await started(t, { commands: keys.map((key) => ({ key, value: 'v'.repeat(50) })) });
  await takeCopy(fixture);
  const read = (after?: string) =>
    fixture.store.checkpoints.read(cut, testShard, { part: 'keys', after, decided: [] }, 65_000);
  const first = await read();
  const second = await read(first?.next);
  const chunks = [first, second, await read(second?.next)];
  t.deepEqual(
    chunks.map((chunk) => chunk?.records),
    [512, 512, 176],
  );
  const lines = chunks.flatMap((chunk) => `${chunk?.lines}`.trimEnd().split('\n'));
  t.deepEqual(lines.map((line) => JSON.parse(line).key).sort(), keys.sort());
});

test('a copy holds the state at its barrier, in chunks of any size', async (t) => {
  const keys = Array.from({ length: 200 }, (_, at) => `key-${at}`);
  const fixture = await started(t, { commands: keys.map((key) => ({ key, value: `of ${key}` })) });
  await takeCopy(fixture);
  await fixture.apply({ featureLevel: level, commands: [{ key: 'key-7', value: 'later' }, { key: 'key-8' }] });
  await fixture.apply({ featureLevel: level, commands: [{ key: 'another', value: 'later' }] });
  await fixture.sync();
  const whole = await linesOf(fixture, 'keys');
  t.deepEqual(whole.map(({ key }) => key as string).sort(), [...keys].sort());
  t.deepEqual(
    whole.find(({ key }) => key === 'key-7'),
    { bucket: 1, key: 'key-7', value: 'of key-7', revision: 8 },
  );
  t.deepEqual(await linesOf(fixture, 'keys', 1), whole);
  const [copy] = await fixture.store.checkpoints.metadataOf(cut);
  t.like(copy, { shardId: testShard, index: 2, term: 1, revision: 200 });
  fixture.store.checkpoints.release(cut);
  t.is(
    await fixture.store.checkpoints.read(cut, testShard, { part: 'keys', after: undefined, decided: [] }, 1),
    undefined,
  );
});

test('the fast path writes the same lines as the general one', async (t) => {
  const texts = Array.from({ length: 256 }, (_, byte) => `a${String.fromCharCode(byte)}`);
  const commands = [
    ...texts.map((key) => ({ key, value: '' })),
    ...texts.map((value, at) => ({ key: `k${at}`, value })),
    ...[4000, 4090, 5000].map((length) => ({ key: `long-${length}`, value: '"'.repeat(length) })),
    ...['\xff', '\xff\x00\xfe', '\x80\x01\x02\x03', '\xc3\xa9"', '\xc3\xa9\n', '\xed\xa0\x80', '\xe2\x80\xa8'].map(
      (bytes) => ({ key: bytes, value: bytes }),
    ),
    { key: 'timed', value: 'v', expiresAtMs: 2 ** 47 },
    { key: 'over', value: 'v', expiresAtMs: 2 },
    { key: 'far', kind: CommandKind.Restore, revision: 10 ** 14 - 2 },
    ...['before', 'power', 'after'].map((key) => ({ key, value: '{"path":"c:\\"}' })),
  ];
  const fixture = await started(t, { commands, timeMs: 1000 });
  await takeCopy(fixture);
  const textOf = async (maxBytes: number): Promise<string> => {
    let text = '';
    let after: string | undefined;
    do {
      const piece = await fixture.store.checkpoints.read(
        cut,
        testShard,
        { part: 'keys', after, decided: [] },
        maxBytes,
      );
      text += piece?.lines.toString('latin1');
      after = piece?.next;
    } while (after !== undefined);
    return text;
  };
  const general = await textOf(maxFastPathLineBytes - 1);
  t.is(general.split('\n').length - 1, commands.length - 2);
  t.is(await textOf(maxFastPathLineBytes), general);
});

test('a long record gets a chunk of its own', async (t) => {
  const values = ['short', 'x'.repeat(2000), 'short'];
  const fixture = await started(t, { commands: values.map((value, at) => ({ key: `{a}${at}`, value })) });
  await takeCopy(fixture);
  const first = await fixture.store.checkpoints.read(
    cut,
    testShard,
    { part: 'keys', after: undefined, decided: [] },
    1000,
  );
  t.is(first?.records, 1);
  t.deepEqual(
    (await linesOf(fixture, 'keys', 1000)).map(({ value }) => value),
    values,
  );
});

test('a barrier for another replica leaves no copy', async (t) => {
  const fixture = await started(t, { commands: [{ key: 'a', value: '1' }] });
  await takeCopy(fixture, 1);
  await fixture.sync();
  t.deepEqual(await fixture.store.checkpoints.metadataOf(cut), []);
});

test('a copy includes TTLs, versions, binary data and leases', async (t) => {
  const commands = [
    { key: 'soon', value: 'v', expiresAtMs: 5000 },
    { key: '\xff\x00', value: '\xfe' },
    { key: 'old', value: '1', maxVersions: 3 },
    { key: 'old', value: '2', maxVersions: 3 },
    { key: 'gone', value: '1', maxVersions: 3 },
    { key: 'gone', maxVersions: 3 },
    { key: '{job}', kind: CommandKind.GrantLease, expiresAtMs: 11_000 },
  ];
  const fixture = await started(
    t,
    { commands },
    { commands: [{ key: '{job}/a', value: 'held', lease: ['{job}', 0] }] },
  );
  await takeCopy(fixture);
  const byKey = new Map((await linesOf(fixture, 'keys')).map((line) => [line.key ?? line.keyB64, line]));
  t.deepEqual(byKey.get('soon'), { bucket: 1, key: 'soon', value: 'v', revision: 1, expiresAtMs: 5000 });
  t.deepEqual(byKey.get('/wA='), { bucket: 1, keyB64: '/wA=', valueB64: '/g==', revision: 2 });
  t.like(byKey.get('old'), { value: '2', revision: 4, history: [{ revision: 3, value: '1', writtenAtMs: 1000 }] });
  t.like(byKey.get('gone'), { op: 'del', revision: 6, history: [{ revision: 5, value: '1', writtenAtMs: 1000 }] });
  t.is(byKey.size, 4);
  t.deepEqual(await linesOf(fixture, 'leases'), [
    { bucket: 1, lease: '{job}', ttlMs: 10_000 },
    { bucket: 1, key: '{job}/a', revision: 8, value: 'held', lease: '{job}' },
  ]);
});

test('a restored key keeps its revision and versions, and the next revision is above all of them', async (t) => {
  const fixture = await started(t);
  const versions = [
    { revision: 40, writtenAtMs: 7, kind: KeyChange.Put, value: Buffer.from('new') },
    { revision: 30, writtenAtMs: 5, kind: KeyChange.Put, value: Buffer.from('old') },
  ];
  const value = encodeRestoredKey({ versions, expiresAtMs: 5000 }).toString('latin1');
  const restored = { key: 'a', kind: CommandKind.Restore, value, revision: 1000 };
  const entry = { featureLevel: level, commands: [restored] };
  t.like(await fixture.apply(entry), [{ code: 0, revision: 40 }]);
  t.like(await fixture.apply(entry), [{ code: 0, revision: 40 }], 'once more');
  const [put] = await fixture.apply({ featureLevel: level, commands: [{ key: 'b', value: '1' }] });
  t.is(put?.revision, 1001);
  await takeCopy(fixture);
  const found = (await linesOf(fixture, 'keys')).find(({ key }) => key === 'a');
  t.like(found, {
    value: 'new',
    revision: 40,
    writtenAtMs: 7,
    history: [{ revision: 30, writtenAtMs: 5, value: 'old' }],
  });
  t.is((await fixture.scan()).pairs.length, 2);
});

test('a shard that was idle since it began to keep removal records supports an incremental backup', async (t) => {
  const fixture = await started(t, { featureLevel: 5, commands: [{ key: 'a', value: '1' }] });
  const takeAt = async (name: string, base?: string) => {
    const value = encodeBarrier({ cut: name, replicaId: 2 }).toString('latin1');
    await fixture.apply({
      featureLevel: formatFor('incrementalBackups'),
      commands: [{ key: '', kind: CommandKind.Barrier, value }],
    });
    await fixture.sync();
    const [metadata] = await fixture.store.checkpoints.metadataOf(name, base);
    return metadata?.since;
  };
  t.is(await takeAt('first'), undefined, 'nobody asked');
  t.is(await takeAt('second', 'first'), 1);
  t.is(await takeAt('third', 'of another history'), undefined);
});

test('changes since a backup are unknown once a record of versions forgotten at its revision is dropped', (t) => {
  t.true(hasAllRemovalsSince(encodeRemovalsFrom(7), 7));
  t.false(hasAllRemovalsSince(encodeRemovalsFrom(7, true), 7));
  t.true(hasAllRemovalsSince(encodeRemovalsFrom(7, true), 8));
  t.false(hasAllRemovalsSince(encodeRemovalsFrom(7), 6));
  t.is(decodeRemovalsFrom(encodeRemovalsFrom(7, true)), 7);
});

test('a failed read omits nothing when it is retried', async (t) => {
  const nameOf = (at: number): string => `key-${1000 + at}`;
  const keys = Array.from({ length: 800 }, (_, at) => nameOf(at));
  // These writes give all later revisions the same number of digits, so that all lines are equally long.
  const before = Array.from({ length: 1000 }, () => ({ key: nameOf(0), value: 'v' }));
  const fixture = await started(t, { commands: [...before, ...keys.map((key) => ({ key, value: 'v' }))] });
  const { engine, store } = fixture;
  const { iterate } = engine;
  let isFailing = false;
  engine.iterate = (range) => {
    const iterator = iterate(range);
    const next: typeof iterator.next = (count, callback) =>
      iterator.next(count, (error, pairs) => {
        if (isFailing) callback(new Error('the disk does not answer'), []);
        else callback(error, pairs);
        isFailing = false;
      });
    return { ...iterator, next };
  };
  await takeCopy(fixture);
  const [line] = await linesOf(fixture, 'keys');
  const readBytes = 256 * (JSON.stringify(line).length + 1);
  const request = { part: 'keys', decided: [] } as const;
  const first = await store.checkpoints.read(cut, testShard, { ...request, after: undefined }, readBytes);
  t.is(first?.records, 256, 'it ends where the engine was read up to');
  isFailing = true;
  await t.throwsAsync(store.checkpoints.read(cut, testShard, { ...request, after: first?.next }, 1_000_000));
  const rest = await store.checkpoints.read(cut, testShard, { ...request, after: first?.next }, 1_000_000);
  t.is(rest?.records, keys.length - 256);
});

test('a copy omits a bucket that the shard holds but the backup does not include', async (t) => {
  const fixture = await started(t, { commands: [{ key: 'of a removed bucket', value: 'x' }] });
  await takeCopy(fixture);
  const recordsOf = async (buckets: readonly number[]) =>
    (
      await fixture.store.checkpoints.read(
        cut,
        testShard,
        { part: 'keys', after: undefined, decided: [], buckets },
        1000,
      )
    )?.records;
  t.is(await recordsOf([1, 2]), 1);
  t.is(await recordsOf([2]), 0);
});

test('a slowly read chunk ends before the requester times out, and the next one continues there', async (t) => {
  const commands = Array.from({ length: 400 }, (_, at) => ({ key: `key-${at}`, value: 'x'.repeat(1000) }));
  const fixture = await started(t, { commands });
  await takeCopy(fixture);
  const { checkpoints } = fixture.store;
  const read = (after: string | undefined) =>
    checkpoints.read(cut, testShard, { part: 'keys', after, decided: [] }, 10_000_000);
  checkpoints.setRate(65_536);
  const first = await read(undefined);
  t.not(first?.next, undefined);
  checkpoints.setRate(2 ** 30);
  t.is((first?.records ?? 0) + ((await read(first?.next))?.records ?? 0), 400);
});

test('key fences and logged reads leave no trace in changes, histories or copies', async (t) => {
  const featureLevel = formatFor('callOrder');
  const write = (value: string) => ({ featureLevel, commands: [{ key: 'k', value, maxVersions: 5 }] });
  const commands = [CommandKind.FenceKey, CommandKind.Get, CommandKind.Exists]
    .flatMap((kind) => ['k', 'missing'].map((key) => ({ kind, key })))
    .map((spec, at) => ({ ...spec, sequence: at + 1, order: { callSequence: at + 1 } }));
  const observe = async (between: EntrySpec['commands']) => {
    const fixture = await started(t, write('first'));
    const session = { featureLevel, client: 'client-1', ackedBelow: 1, commands: between };
    const request = { featureLevel, client: 'request1', commands: between.slice(2, 3) };
    for (const entry of [session, request, write('second')]) await fixture.apply(entry);
    await takeCopy(fixture);
    const changes = listOf(fixture.store.changesSince(testShard, 0));
    return { changes, lines: await linesOf(fixture, 'keys'), fences: fixture.store.keyFences };
  };
  const plain = await observe([]);
  t.is(plain.changes?.length, 2);
  t.regex(JSON.stringify(plain.lines), /first/, 'the copy has the history');
  t.deepEqual(await observe(commands), { ...plain, fences: 2 });
});
