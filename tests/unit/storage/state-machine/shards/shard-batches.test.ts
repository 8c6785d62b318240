/**
 * Goal: applied state is flushed to the engine shard by shard, each as of one entry of its log, however flushes
 * interleave with later entries. Flushes are timely and bounded in size, and a key that is overwritten repeatedly is
 * flushed once.
 * Method: the test controls when engine writes complete, and the clock. After a crash every shard must equal, byte for
 * byte, a state machine that applied the same prefix of its log.
 */
import test, { type ExecutionContext } from '#ava';
import { type ShardId, shardId } from '../../../../../src/base/index.js';
import { initHash, ringHash, ringSize } from '../../../../../src/protocol/ring/index.js';
import { CommandKind } from '../../../../../src/protocol/wire/index.js';
import type { RaftEntry } from '../../../../../src/raft/index.js';
import {
  type ShardDigest,
  StateMachine,
  type StateMachineOptions,
} from '../../../../../src/storage/state-machine/index.js';
import { fc } from '../../../../support/fast-check.js';
import { type PausedEngine, pausedEngine } from '../../../../support/storage/paused-engine.js';
import {
  bucket,
  type CommandSpec,
  configuration,
  entryAt,
  MemoryFiles,
  StoreFixture,
} from '../../../../support/storage/store-fixture.js';
import { VirtualClock } from '../../../../support/virtual-clock.js';

/** Any pending data of a shard fill a batch, so no other shard joins it unless a flush is requested. */
const oneShard = { maxShardBytes: 1, bytes: 1e6, maxAddedKeys: 1e6, ageMs: 3000, recordsPerTurn: 256 };
/** Limits so small that any of them may trigger a flush. */
const limits = { maxShardBytes: 600, bytes: 1200, maxAddedKeys: 8, ageMs: 3000, recordsPerTurn: 2 };
const turn = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));
const shards = [1, 2, 3].map(shardId);
const arcOf = (id: ShardId) => ({ start: ((id - 1) * ringSize) / 4, end: (id * ringSize) / 4 });

test.before(initHash);

class Shards {
  readonly clock = new VirtualClock();
  readonly applied = new Map<ShardId, number>();

  private constructor(
    readonly held: PausedEngine,
    readonly store: StateMachine,
  ) {}

  static async open(held = pausedEngine(), options: Partial<StateMachineOptions> = {}): Promise<Shards> {
    await held.engine.open();
    const clock = new VirtualClock();
    const failed = (error: Error): never => {
      throw error;
    };
    const files = new MemoryFiles();
    const deps = { clock, cacheBytes: 100_000, files, onFailure: failed, ...options };
    const store = await StateMachine.open(held.engine, deps);
    store.setArcResolver(arcOf);
    const opened = new Shards(held, store);
    Object.assign(opened, { clock });
    for (const id of shards) {
      const { appliedIndex } = await store.openShard(id);
      if (appliedIndex === 0) store.createShard(id, configuration);
      opened.applied.set(id, appliedIndex);
    }
    return opened;
  }

  async apply(id: ShardId, entries: readonly RaftEntry[]): Promise<void> {
    await new Promise<void>((resolve) => this.store.apply(id, entries, () => resolve()));
    this.applied.set(id, (this.applied.get(id) ?? 0) + entries.length);
  }

  /** Applies one entry that puts keys of this shard. */
  async put(id: ShardId, keys: readonly string[], value: string): Promise<void> {
    const commands = keys.map((key) => ({ key: `${id}-${key}`, value }));
    await this.apply(id, [entryAt((this.applied.get(id) ?? 0) + 1, { commands })]);
  }

  /** Completes the write in flight. */
  async finish(): Promise<void> {
    this.held.writes.shift()?.finish();
    await turn();
  }

  /** Completes writes until none is in flight. */
  async settle(): Promise<void> {
    await this.clock.advance(0);
    while (this.held.writes.length > 0) {
      await this.finish();
      await this.clock.advance(0);
    }
  }

  get dump(): readonly string[] {
    return StoreFixture.prototype.dump.call({ engine: this.held.engine });
  }

  /** Whether any new keys are held in memory for scans to merge with the index. */
  get knowsAdded(): boolean {
    const pipeline = this.store['writePipeline'];
    return pipeline.addedKeys.some((keys) => !keys.isEmpty);
  }

  get batches(): number {
    return this.store.statistics.engineBatches;
  }
}

/** A variant of the key that lies on the shard's arc. */
function keyOn(id: ShardId, key: string): string {
  const { start, end } = arcOf(id);
  for (let tries = 0; ; tries++) {
    const found = `${key}-${tries}`;
    const ring = ringHash(Buffer.from(found));
    if (ring >= start && ring < end) return found;
  }
}

/** A log of counters, conditions, deletes and repeated commands, on keys of this shard. */
const logOf = (
  id: ShardId,
  specs: readonly (readonly CommandSpec[])[],
  nameOf = (key: string): string => `${id}-${key}`,
): readonly RaftEntry[] =>
  specs.map((commands, at) =>
    entryAt(at + 1, {
      timeMs: 1000 + at,
      client: `client-${id}`,
      commands: commands.map((command) => ({
        ...command,
        key: nameOf(command.key),
        ifRevision: command.ifRevision,
      })),
    }),
  );

const digestSpec: CommandSpec = { key: '', kind: CommandKind.Digest };
const keySpec: fc.Arbitrary<CommandSpec> = fc.record({
  key: fc.constantFrom('a', 'b', 'c', 'd', 'e'),
  value: fc.option(fc.constantFrom('1', '22', 'x'.repeat(300), 'y'.repeat(5000)), { nil: undefined }),
  absent: fc.boolean(),
  sequence: fc.integer({ min: 1, max: 30 }),
  expiresAtMs: fc.constantFrom(0, 0, 0, 1010),
});
const commandSpec = fc.oneof({ weight: 30, arbitrary: keySpec }, { weight: 1, arbitrary: fc.constant(digestSpec) });
const shardLog = fc.array(fc.array(commandSpec, { maxLength: 4 }), { minLength: 8, maxLength: 30 });
const step = fc.oneof(
  {
    weight: 8,
    arbitrary: fc.record({
      kind: fc.constant('apply' as const),
      id: fc.constantFrom(...shards),
      count: fc.integer({ min: 1, max: 3 }),
    }),
  },
  { weight: 4, arbitrary: fc.record({ kind: fc.constant('finish' as const) }) },
  { weight: 6, arbitrary: fc.record({ kind: fc.constant('turn' as const) }) },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant('time' as const) }) },
  { weight: 1, arbitrary: fc.record({ kind: fc.constantFrom('syncWritten' as const, 'syncMarker' as const) }) },
  { weight: 2, arbitrary: fc.record({ kind: fc.constant('snapshot' as const), id: fc.constantFrom(...shards) }) },
);

async function checkCrash(
  t: ExecutionContext,
  specs: readonly (readonly (readonly CommandSpec[])[])[],
  steps: readonly (typeof step extends fc.Arbitrary<infer Step> ? Step : never)[],
  keep: number,
  cacheBytes: number,
): Promise<void> {
  const logs = new Map(shards.map((id, at) => [id, logOf(id, specs[at] ?? [])]));
  const some = await Shards.open(undefined, { cacheBytes, pending: limits });
  const durable = new Map<ShardId, number>();
  const noteDurable = (_: unknown, positions: readonly { shardId: ShardId; appliedIndex: number }[]): void => {
    for (const { shardId: id, appliedIndex } of positions) durable.set(id, appliedIndex);
  };
  for (const each of steps) {
    if (each.kind === 'apply') {
      const from = some.applied.get(each.id) ?? 0;
      await some.apply(each.id, logs.get(each.id)?.slice(from, from + each.count) ?? []).catch(() => {});
    } else if (each.kind === 'finish') await some.finish();
    else if (each.kind === 'turn') await some.clock.runDeferred();
    else if (each.kind === 'time') await some.clock.advance(5000);
    else if (each.kind === 'snapshot') {
      const atLeast = some.applied.get(each.id) ?? 0;
      some.store.createSnapshot(each.id).then(
        (source) => {
          t.true(source.position.appliedIndex >= atLeast, 'a snapshot has all that was applied when it was asked for');
          void source.close();
        },
        () => t.is(atLeast, 0),
      );
    } else some.store[each.kind](noteDurable);
  }
  some.held.engine.crash(keep);
  const after = await Shards.open({ ...some.held, writes: [] });
  const reference = await Shards.open();
  for (const id of shards) {
    const position = after.applied.get(id) ?? 0;
    t.true(position >= (durable.get(id) ?? 0), `shard ${id} is at ${position}, ${durable.get(id)} was durable`);
    t.true(position <= (some.applied.get(id) ?? 0));
    const entries = logs.get(id)?.slice(0, position) ?? [];
    if (entries.length > 0) await reference.apply(id, entries);
  }
  reference.store.syncMarker(() => {});
  await reference.settle();
  t.deepEqual(after.dump, reference.dump);
}

for (const cacheBytes of [100_000, 0]) {
  test(`after a crash every shard is as it was after one entry of its log (cache of ${cacheBytes} bytes)`, async (t) => {
    await fc.assert(
      fc.property(
        fc.tuple(shardLog, shardLog, shardLog),
        fc.array(step, { minLength: 10, maxLength: 60 }),
        fc.integer({ min: 0, max: 6 }),
        (specs, steps, keep) => checkCrash(t, specs, steps, keep, cacheBytes),
      ),
      { numRuns: 60 },
    );
  });
}

/** Waits for the digest of this entry and returns its content. */
async function digestOf(some: Shards, id: ShardId, index: number): Promise<unknown> {
  for (let tries = 0; some.store.digests.digestsOf(id).newest?.index !== index; tries++) {
    if (tries === 100) throw new Error(`there is no digest of shard ${id} after ${index}`);
    await some.settle();
    await some.clock.advance(20);
  }
  const { tree, buckets } = some.store.digests.digestsOf(id).newest as ShardDigest;
  return { root: tree.root, leaves: tree.encode().toString('hex'), buckets: [...buckets] };
}

test('a digest covers the state at exactly the entry that requests it, despite concurrent applies and flushes', async (t) => {
  const logs = fc.tuple(
    ...shards.map(() => fc.array(fc.array(keySpec, { maxLength: 4 }), { minLength: 8, maxLength: 30 })),
  );
  await fc.assert(
    fc.property(logs, fc.array(step, { maxLength: 60 }), async (specs, steps) => {
      const places = specs.map(({ length }) => Math.floor(length / 2));
      const entries = shards.map((id, at) => {
        const log = (specs[at] ?? []).toSpliced(places[at] ?? 0, 0, [digestSpec]);
        return logOf(id, log, (key) => keyOn(id, key));
      });
      const [some, reference] = [await Shards.open(undefined, { pending: limits }), await Shards.open()];
      for (const each of steps) {
        if (each.kind === 'apply') {
          const from = some.applied.get(each.id) ?? 0;
          const next = entries[shards.indexOf(each.id)]?.slice(from, from + each.count) ?? [];
          if (next.length > 0) await some.apply(each.id, next);
        } else if (each.kind === 'finish') await some.finish();
        else if (each.kind === 'turn') await some.clock.runDeferred();
      }
      for (const [at, id] of shards.entries()) {
        const log = entries[at] as readonly RaftEntry[];
        const rest = log.slice(some.applied.get(id));
        if (rest.length > 0) await some.apply(id, rest);
        const index = (places[at] as number) + 1;
        await reference.apply(id, log.slice(0, index));
        t.deepEqual(await digestOf(some, id, index), await digestOf(reference, id, index));
      }
      some.store.syncMarker(() => {});
      await some.settle();
      t.is(some.store.pendingWriteBytes, 0);
      t.false(some.knowsAdded);
    }),
    { numRuns: 60 },
  );
});

test('a repeatedly overwritten key is flushed once', async (t) => {
  const some = await Shards.open();
  for (let round = 0; round < 200; round++) await some.put(shards[0] as ShardId, ['a', 'b'], `value ${round}`);
  t.is(some.batches, 0);
  await some.clock.advance(3000);
  await some.settle();
  t.is(some.batches, 1);
  // Two values, their two entries in the index, and the shard's position.
  t.is(some.store.statistics.engineMutations, 5);
});

test('pending data are flushed after three seconds, together with the next oldest shards', async (t) => {
  const some = await Shards.open();
  await some.put(shards[0] as ShardId, ['a'], '1');
  await some.clock.advance(2000);
  await some.put(shards[1] as ShardId, ['a'], '1');
  await some.clock.advance(999);
  t.is(some.held.writes.length, 0);
  await some.clock.advance(1);
  t.is(some.held.writes.length, 1);
  await some.settle();
  t.is(some.store.statistics.unwrittenEntries, 0);
  await some.clock.advance(10_000);
  t.is(some.batches, 1);
  t.is(some.clock.pendingTimers, 0);
});

test('a shard that fills a batch is flushed at once, and alone', async (t) => {
  const some = await Shards.open(undefined, { cacheBytes: 30_000_000 });
  const [one, two] = shards as [ShardId, ShardId];
  const value = 'x'.repeat(100_000);
  await some.put(one, ['a'], '1');
  for (let each = 0; each < 10; each++) await some.put(two, [`k${each}`], value);
  t.is(some.held.writes.length, 0);
  await some.put(two, ['last'], value);
  t.is(some.held.writes.length, 1);
  await some.settle();
  t.is(some.store.statistics.unwrittenEntries, 1);
  t.is(some.store.pendingWriteBytes > 0, true);
});

test('when the total of all shards is too large the oldest is flushed, and no more than necessary', async (t) => {
  const some = await Shards.open(undefined, { pending: { ...oneShard, maxShardBytes: 1000, bytes: 1200 } });
  const [one, two] = shards as [ShardId, ShardId];
  const { store } = some;
  await some.put(two, ['a'], 'x'.repeat(700));
  await some.put(one, ['a'], 'x'.repeat(300));
  t.is(some.held.writes.length, 0);
  await some.put(one, ['b'], 'x'.repeat(300));
  t.is(some.held.writes.length, 1);
  await some.settle();
  // One of them alone is not enough for a batch.
  t.is(store.statistics.unwrittenEntries, 0);
  await some.put(two, ['a'], 'x'.repeat(990));
  await some.settle();
  t.is(some.batches, 2);
  await some.put(one, ['a'], 'x'.repeat(300));
  await some.put(two, ['a'], 'x'.repeat(900));
  t.is(some.held.writes.length, 1, 'both together');
  await some.settle();
  t.is(store.pendingWriteBytes, 0);
});

test('all applied state becomes durable on demand, in as many batches as it takes', async (t) => {
  const some = await Shards.open(undefined, { pending: { ...oneShard, maxShardBytes: 1000 } });
  for (const id of shards) await some.put(id, ['a'], 'x'.repeat(900));
  let durable: readonly number[] = [];
  some.store.syncMarker((_, positions) => {
    durable = positions.map(({ appliedIndex }) => appliedIndex);
  });
  await some.finish();
  t.deepEqual(durable, []);
  await some.settle();
  t.deepEqual(durable, [1, 1, 1]);
  t.is(some.batches, 2);
});

test('when too many keys are new to the index the oldest shards are flushed', async (t) => {
  const some = await Shards.open(undefined, { cacheBytes: 30_000_000 });
  const [one, two] = shards as [ShardId, ShardId];
  await some.put(one, ['first'], '1');
  // 8,192 keys that are new to the index trigger a flush, however small they are.
  for (let each = 0; each < 8191; each++) await some.put(two, [`k${each}`], '');
  await some.clock.advance(0);
  t.is(some.held.writes.length, 1);
  t.is(some.batches, 1);
  await some.settle();
  t.is(some.store.statistics.unwrittenEntries, 0);
});

test('flushed state is synced without the unflushed state, and on demand all of it', async (t) => {
  const some = await Shards.open();
  const [one, two] = shards as [ShardId, ShardId];
  await some.put(one, ['a'], '1');
  some.store.syncMarker(() => {});
  await some.settle();
  await some.put(one, ['a'], '2');
  await some.put(two, ['a'], '1');
  const positions: (readonly [ShardId, number])[][] = [];
  const note = (_: unknown, found: readonly { shardId: ShardId; appliedIndex: number }[]): void => {
    positions.push(
      found.filter(({ appliedIndex }) => appliedIndex > 0).map((each) => [each.shardId, each.appliedIndex]),
    );
  };
  some.store.syncWritten(note);
  t.deepEqual(positions, []);
  await some.settle();
  // The synced batch also flushes the oldest shard, since it is a write anyway.
  t.deepEqual(positions, [
    [
      [one, 2],
      [two, 1],
    ],
  ]);
  await some.put(two, ['a'], '2');
  some.store.syncMarker(note);
  await some.put(one, ['a'], '3');
  await some.settle();
  t.deepEqual(positions[1], [
    [one, 2],
    [two, 2],
  ]);
  some.held.engine.crash();
  const after = await Shards.open({ ...some.held, writes: [] });
  t.deepEqual([after.applied.get(one), after.applied.get(two)], [2, 2]);
});

test('a scan finds a new key that the index does not show yet, whichever shards are flushed first', async (t) => {
  const some = await Shards.open(undefined, { pending: { ...oneShard, maxShardBytes: 1000 } });
  const [one, two, three] = shards as [ShardId, ShardId, ShardId];
  // This shard fills a batch by itself.
  const filler = 'x'.repeat(1100);
  const keys = async (): Promise<readonly string[]> => {
    const query = { gte: Buffer.alloc(0), lt: undefined, reverse: false, keysOnly: true, limit: 100, maxBytes: 1e6 };
    return await new Promise((resolve) => {
      some.store.scan(bucket, { ...query, accept: () => true, share: 1, nowMs: 1 }, (_, page) =>
        resolve(page.pairs.map(({ key }) => String(key))),
      );
    });
  };
  const writeShard = async (id: ShardId): Promise<void> => {
    const source = some.store.createSnapshot(id);
    await some.settle();
    await (await source).close();
  };
  const expected: string[] = [];
  const put = async (id: ShardId, key: string): Promise<void> => {
    await some.put(id, [key], '1');
    expected.push(`${id}-${key}`);
    t.deepEqual(await keys(), [...expected].sort());
  };
  const write = async (id: ShardId, key: string): Promise<void> => {
    await some.put(id, [key], filler);
    expected.push(`${id}-${key}`);
    await writeShard(id);
    t.deepEqual(await keys(), [...expected].sort());
  };
  for (let round = 0; round < 6; round++) {
    for (const id of [one, two, three]) await put(id, `r${round}`);
    for (const id of round < 3 ? [two, three, two] : [one, three]) await write(id, `s${round}-${expected.length}`);
  }
  some.store.syncMarker(() => {});
  await some.settle();
  t.deepEqual(await keys(), [...expected].sort());
  await some.put(one, ['new'], '1');
  expected.push('1-new');
  some.store.syncMarker(() => {});
  await some.settle();
  t.deepEqual(await keys(), [...expected].sort());
  t.false(some.knowsAdded, 'the index shows all');
});

test('thousands of records fill a batch over many turns, and concurrent mutations do not change it', async (t) => {
  const some = await Shards.open(undefined, {
    cacheBytes: 30_000_000,
    pending: { ...limits, bytes: 1e9, maxShardBytes: 1e9, maxAddedKeys: 1e9 },
  });
  const [one] = shards as [ShardId];
  const keys = Array.from({ length: 99 }, (_, at) => `k${at}`);
  await some.put(one, keys, 'old');
  some.store.syncMarker(() => {});
  let turns = 0;
  while (some.held.writes.length === 0) {
    await some.put(one, [`k${turns % 99}`, `k${98 - (turns % 99)}`], turns % 2 === 0 ? 'new' : 'longer than it was');
    await some.clock.runDeferred();
    turns++;
  }
  t.is(turns, 49);
  await some.finish();
  some.held.engine.crash(Number.POSITIVE_INFINITY);
  const after = await Shards.open({ ...some.held, writes: [] });
  t.is(after.applied.get(one), 1);
  const reference = await Shards.open();
  await reference.put(one, keys, 'old');
  reference.store.syncMarker(() => {});
  await reference.settle();
  t.deepEqual(after.dump, reference.dump);
});

test('pending changes stay bounded while every turn applies more records than `recordsATurn`', async (t) => {
  const pending = { maxShardBytes: 4000, bytes: 1e6, maxAddedKeys: 100, ageMs: 3000, recordsPerTurn: 8 };
  const some = await Shards.open(undefined, { cacheBytes: 1e6, pending });
  let maxUnwritten = 0;
  for (let round = 0; round < 100; round++) {
    const keys = Array.from({ length: 10 }, (_, at) => `${round}-${at}`);
    for (const id of shards) await some.put(id, keys, 'value');
    await some.clock.runDeferred();
    await some.finish();
    maxUnwritten = Math.max(maxUnwritten, some.store.statistics.unwrittenEntries);
  }
  t.true(maxUnwritten <= 5 * pending.maxAddedKeys, `${maxUnwritten} of 3000 records`);
});
