/**
 * Goal: what a write costs does not depend on how many outcomes sessions hold, and a retry gets its first outcome
 * wherever that is kept. Method: the in-memory engine, small limits, and counts of the bytes that the engine is given.
 */
import test from '#ava';
import { newestFeatureLevel, randomBetween, seededRandom, shardId } from '../../../../../src/base/index.js';
import { ringHash } from '../../../../../src/protocol/ring/index.js';
import {
  applicationSequenceBase,
  CommandKind,
  codeNumber,
  encodeSplitRecord,
} from '../../../../../src/protocol/wire/index.js';
import type { RaftEntry } from '../../../../../src/raft/index.js';
import { formatFor } from '../../../../../src/storage/state-machine/formats/entry-rules.js';
import type { Outcome } from '../../../../../src/storage/state-machine/index.js';
import { SystemKind } from '../../../../../src/storage/state-machine/records/keys.js';
import { testSeed } from '../../../../support/seed.js';
import { bucket, type EntrySpec, entryAt, StoreFixture, testShard } from '../../../../support/storage/store-fixture.js';

const featureLevel = newestFeatureLevel;
const idleMs = 100_000;
const nameOf = (client: number): string => String(client).padStart(8, '0');
const range = (first: number, count: number): number[] => Array.from({ length: count }, (_, i) => first + i);
const pageCount = ({ engine }: StoreFixture): number =>
  engine.dump().filter(([key]) => key[0] === 0x73 && key[3] === SystemKind.ParkedSession && key.length === 24).length;

const increments = (client: number, lowest: number, sequences: readonly number[], key = 'n'): EntrySpec => ({
  featureLevel,
  client: nameOf(client),
  ackedBelow: applicationSequenceBase + lowest,
  commands: sequences.map((sequence) => ({
    kind: CommandKind.Increment,
    key,
    value: '1',
    sequence: applicationSequenceBase + sequence,
  })),
});

/** The bytes written for each write while the clients take turns, each with its lowest sequence `lag` behind. */
async function bytesPerWrite(clientCount: number, lag: number, maxSessions: number): Promise<number> {
  const fixture = await StoreFixture.start({ sessions: { maxSessions, maxOutcomes: 512, idleMs } });
  for (const client of range(0, clientCount)) await fixture.apply(increments(client, 1, range(1, lag)));
  const rounds = Math.ceil(1100 / clientCount);
  const writeRounds = async (first: number): Promise<number> => {
    for (const round of range(first, rounds))
      for (const client of range(0, clientCount)) await fixture.apply(increments(client, round, [lag + round]));
    await fixture.sync();
    return fixture.store.writtenBytes;
  };
  const before = await writeRounds(1);
  return ((await writeRounds(1 + rounds)) - before) / (rounds * clientCount);
}

for (const [name, clientCount, maxSessions, maxBytes] of [
  ['fit in memory', 15, 100, 400],
  ['have more outcomes than fit in memory', 60, 100, 400],
  ['are more than fit in memory', 20, 2, 1200],
] as const) {
  test(`a write costs few bytes when the sessions of clients that acknowledge late ${name}`, async (t) => {
    const bytes = await bytesPerWrite(clientCount, 430, maxSessions);
    t.true(bytes < maxBytes, `${bytes} bytes`);
  });
}

test('the session table is written the less often the larger it is', async (t) => {
  const fixture = await StoreFixture.start();
  for (const client of range(0, 5)) await fixture.apply(increments(client, 1, range(1, 4000)));
  await fixture.sync();
  const before = fixture.store.writtenBytes;
  await fixture.applyEntries(range(0, 4096).map(() => entryAt(fixture.nextIndex++, { featureLevel, commands: [] })));
  await fixture.sync();
  t.true(fixture.store.writtenBytes - before < 4096 * 400);
});

const oneSession = { sessions: { maxSessions: 1, maxOutcomes: 4096, idleMs } };

test('acknowledged pages are deleted', async (t) => {
  const fixture = await StoreFixture.start(oneSession);
  for (const round of range(0, 20))
    for (const client of [1, 2])
      await fixture.apply(increments(client, Math.max(1, 64 * round - 64), range(64 * round + 1, 64)));
  await fixture.sync();
  t.true(pageCount(fixture) > 0 && pageCount(fixture) <= 10, `${pageCount(fixture)} pages`);
});

test('a retry whose page has expired is refused, although its session is in use', async (t) => {
  const fixture = await StoreFixture.start(oneSession);
  const [first] = await fixture.apply(increments(1, 1, range(1, 100)));
  await fixture.apply(increments(2, 1, [1]));
  const retry = async (timeMs: number) => (await fixture.apply({ ...increments(1, 1, [1]), timeMs }))[0];
  for (let timeMs = 10_000; timeMs < 2 * idleMs; timeMs += 10_000) t.like(await retry(timeMs), { ...first });
  t.is((await retry(2 * idleMs))?.code, codeNumber('SESSION_EXPIRED'));
  await fixture.apply({ ...increments(2, 2, [2]), timeMs: 2 * idleMs });
  t.is((await retry(2 * idleMs))?.code, codeNumber('SESSION_EXPIRED'), 'after it was parked again');
  t.is(await fixture.readText('n'), '102');
});

test('the refusal of a write whose outcome is in a page does not say that it has not happened', async (t) => {
  const fixture = await StoreFixture.start(oneSession);
  await fixture.apply(increments(1, 1, range(1, 100)));
  await fixture.apply(increments(2, 1, [1]));
  await fixture.apply(increments(1, 1, [101]));
  const write = { bucketId: bucket, key: Buffer.from('n'), clientId: Buffer.alloc(0) };
  const mayHaveHappened = (sequence: number): boolean =>
    fixture.store.isKnownToHaveSucceeded(
      testShard,
      { ...write, sequence: applicationSequenceBase + sequence },
      nameOf(1),
    );
  t.deepEqual([1, 101, 102].map(mayHaveHappened), [true, true, false]);
});

test('no page is written below its level, and a session that was parked whole gets pages afterwards', async (t) => {
  const fixture = await StoreFixture.start(oneSession);
  const older = { featureLevel: formatFor('outcomePages') - 1 };
  const outcomes = await fixture.apply({ ...increments(1, 1, range(1, 100)), ...older });
  await fixture.apply({ ...increments(2, 1, [1]), ...older });
  await fixture.sync();
  t.is(pageCount(fixture), 0);
  for (const client of [1, 2]) await fixture.apply(increments(client, 1, [101]));
  await fixture.sync();
  t.is(pageCount(fixture), 3);
  const retried = await fixture.apply(increments(1, 1, range(1, 100)));
  t.deepEqual(retried.map(summaryOf), outcomes.map(summaryOf));
});

test('a restart does not bring back a session that has timed out', async (t) => {
  const answers: (number | undefined)[] = [];
  for (const restarts of [false, true]) {
    const fixture = await StoreFixture.start(oneSession);
    await fixture.apply(increments(1, 1, [1]));
    const timeMs = idleMs + 20_000;
    for (const step of range(1, timeMs / 10_000))
      await fixture.apply({ ...increments(100 + step, 1, [1], 'other'), ackedBelow: 0, timeMs: step * 10_000 });
    await fixture.sync();
    if (restarts) await fixture.restart();
    answers.push((await fixture.apply({ ...increments(1, 1, [1]), timeMs }))[0]?.number);
  }
  t.is(answers[0], answers[1]);
});

test('a session that times out is not replaced by an older parked one on some replicas', async (t) => {
  const answers: unknown[] = [];
  for (const isTogether of [false, true]) {
    const fixture = await StoreFixture.start(oneSession);
    for (const client of [1, 2, 1]) await fixture.apply(increments(client, 1, [1]));
    await fixture.sync();
    const timeMs = idleMs + 20_000;
    for (const step of range(1, timeMs / 10_000))
      await fixture.apply({ featureLevel, timeMs: step * 10_000, commands: [] });
    const entries = [3, 1].map((client) => entryAt(fixture.nextIndex++, { ...increments(client, 1, [1]), timeMs }));
    for (const part of isTogether ? [entries] : entries.map((entry) => [entry])) await fixture.applyEntries(part);
    answers.push(await fixture.readText('n'));
  }
  t.is(answers[0], answers[1]);
});

const summaryOf = ({ code, revision, number }: Outcome): string => `${code} ${revision} ${number}`;

/** A log of retried, late and stale writes of a few clients. The shard is split again and again, and `key` stays in the child. */
function randomLog(seed: number, key: string): readonly EntrySpec[] {
  const random = seededRandom(seed);
  const upTo = (max: number): number => randomBetween(random, 0, max);
  const clients = range(0, 4).map(() => ({ lowest: 1, next: 1 }));
  let splitCount = 0;
  return range(0, 150).map((step): EntrySpec => {
    // The log crosses the end of a slot, but nothing in it expires.
    const timeMs = step < 8 ? step * 10_000 : 70_000 + step * 400;
    if (step < 8) return { featureLevel, timeMs, commands: [] };
    if (upTo(25) === 0) {
      const value = encodeSplitRecord({ at: ++splitCount, into: shardId(1 + splitCount) }).toString('latin1');
      return { featureLevel, timeMs, commands: [{ kind: CommandKind.Split, bucketId: 0, key: '', value }] };
    }
    const index = upTo(3);
    const client = clients[index] as (typeof clients)[number];
    const fresh = range(client.next, upTo(50)).filter(() => upTo(4) > 0);
    client.next += 50;
    client.lowest = Math.max(client.lowest, client.next - 100 - upTo(600));
    const repeated = range(0, 4).map(() => 1 + upTo(client.next - 2));
    return { ...increments(index, client.lowest, [...repeated, ...fresh, ...repeated], key), timeMs };
  });
}

/** Applies the log in random portions, with restarts and snapshots in between if `isDisturbed`. */
async function outcomesOf(log: readonly EntrySpec[], seed: number, isDisturbed: boolean): Promise<readonly string[]> {
  const random = seededRandom(seed);
  const fixture = await StoreFixture.start({
    sessions: { maxSessions: isDisturbed ? 2 : 10, maxOutcomes: 4096, idleMs },
  });
  const isSplit = (spec: EntrySpec | undefined): boolean => spec?.commands[0]?.kind === CommandKind.Split;
  const outcomes: string[] = [];
  let id = testShard;
  for (let index = 0; index < log.length;) {
    const entries: RaftEntry[] = [];
    do entries.push(entryAt(index + 1, log[index++] as EntrySpec));
    while (index < log.length && !isSplit(log[index - 1]) && !isSplit(log[index]) && randomBetween(random, 0, 3) > 0);
    const applied = await new Promise<readonly { outcomes: readonly Outcome[] }[]>((resolve) =>
      fixture.store.apply(id, entries, resolve),
    );
    outcomes.push(...applied.flatMap((entry) => entry.outcomes.map(summaryOf)));
    if (isSplit(log[index - 1])) id = shardId(id + 1);
    const disturbance = isDisturbed ? randomBetween(random, 0, 8) : -1;
    if (disturbance === 0) {
      await fixture.store.close();
      await fixture.restart();
      await fixture.store.openShard(id);
    } else if (disturbance === 1) {
      const { path, metadata } = await fixture.stageSnapshot(fixture.files, 100_000, id);
      await fixture.store.installSnapshot(id, path, metadata);
    } else if (disturbance === 2 && id > 2 && fixture.store.isShardOpen(shardId(id - 1)))
      await fixture.store.removeShard(shardId(id - 1));
  }
  await fixture.store.close();
  if (fixture.failures.length > 0) throw fixture.failures[0];
  return outcomes;
}

test('a replica that parks, splits, restarts and installs snapshots decides like one that keeps all in memory', async (t) => {
  t.log(`seed ${testSeed}`);
  await StoreFixture.start();
  t.true(ringHash(Buffer.from('n')) > 1000);
  for (const seed of range(testSeed, 3)) {
    const log = randomLog(seed, 'n');
    t.deepEqual(await outcomesOf(log, seed, true), await outcomesOf(log, seed + 1, false));
  }
});

test('the pages of a session that has timed out count on no replica, however it batches entries', async (t) => {
  const answers: unknown[] = [];
  for (const isTogether of [false, true]) {
    const fixture = await StoreFixture.start(oneSession);
    await fixture.apply(increments(1, 1, range(1, 100)));
    for (const client of [2, 1]) await fixture.apply(increments(client, 1, [101]));
    const timeMs = idleMs + 20_000;
    for (const step of range(1, timeMs / 10_000))
      await fixture.apply({ featureLevel, timeMs: step * 10_000, commands: [] });
    await fixture.apply({ ...increments(3, 1, [1]), timeMs });
    await fixture.apply({ ...increments(1, 1, range(200, 100)), timeMs });
    await fixture.sync();
    const entries = [4, 1].map((client) => entryAt(fixture.nextIndex++, { ...increments(client, 1, [1]), timeMs }));
    for (const part of isTogether ? [entries] : entries.map((entry) => [entry])) await fixture.applyEntries(part);
    answers.push(await fixture.readText('n'));
  }
  t.is(answers[0], answers[1]);
});
