/**
 * Goal: a damaged state is rebuilt, and only the unreadable data are missing afterwards. If a rebuild would lose data,
 * nothing changes. Method: real engines whose files the test damages.
 */
import { cpSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import test from '#ava';
import { isRingraftError, type ShardId, systemClock } from '../../../../../src/base/index.js';
import {
  type OpenedState,
  type OpenStateDeps,
  openState,
  StateDirectory,
} from '../../../../../src/kvd/daemon/index.js';
import type { LogSummary } from '../../../../../src/node/multiraft/index.js';
import { type EngineType, engineTypes, openEngine } from '../../../../../src/storage/engine/index.js';
import { silentLogger } from '../../../../support/silent-logger.js';
import { withEngine } from '../../../../support/storage/engine-calls.js';
import { fillState, pairsByShard } from '../../../../support/storage/node-state.js';
import { corruptFile, removeTable, tablesIn } from '../../../../support/storage/table-damage.js';
import { inDirectory } from '../../../../support/temporary-directory.js';

const allShards = [0, 1, 2, 3, 4] as ShardId[];
const usualLog: LogSummary = { hasReplicas: true, hasData: true, soleVoterShardIds: [] };

const partsFor = (type: EngineType, directory: string, more: Partial<OpenStateDeps> = {}): OpenStateDeps => ({
  clock: systemClock,
  logger: silentLogger,
  stateDirectory: new StateDirectory(directory),
  engineAt: (path) => openEngine(type, path),
  readLogMetadata: () => Promise.resolve(usualLog),
  freeBytes: () => Promise.resolve(1e12),
  stopping: new AbortController().signal,
  ...more,
});

/** One intact state per engine, which each test copies. */
const whole = new Map<EngineType, string>();
type Pairs = Awaited<ReturnType<typeof pairsByShard>>;
const wholePairs = new Map<EngineType, Pairs>();

test.before(async () => {
  for (const type of engineTypes) {
    const directory = join(process.env.TMPDIR ?? '/tmp', `ringraft-whole-${type}-${process.pid}`);
    await fillState(type, join(directory, 'state'));
    whole.set(type, directory);
    wholePairs.set(type, await withEngine(type, join(directory, 'state'), pairsByShard));
  }
});

test.after.always(() => {
  for (const directory of whole.values()) rmSync(directory, { recursive: true, force: true });
});

const withState = (type: EngineType, work: (directory: string) => Promise<void>): Promise<void> =>
  inDirectory('state', async (directory) => {
    cpSync(whole.get(type) as string, directory, { recursive: true });
    await work(directory);
  });

/** Opens the state, and returns its content and the shards that were lost. */
async function opened(deps: OpenStateDeps) {
  const state = await openState(deps);
  if (state === undefined) throw new Error('it was told to stop');
  const { engine, isDamaged, lostStateReason } = state;
  const pairs = await pairsByShard(engine);
  await engine.close();
  await deps.stateDirectory.resetCrashCount();
  return { pairs, isDamaged, lost: allShards.filter((id) => lostStateReason(id) !== undefined) };
}

const pairsOf = (type: EngineType): Pairs => wholePairs.get(type) as Pairs;

/** Every file with its bytes, except those that an engine writes on every open. */
const filesIn = (directory: string): readonly string[] =>
  tablesIn(join(directory, 'state')).map((path) => `${path} ${readFileSync(path).toString('base64')}`);

for (const type of engineTypes) {
  test(`${type}: an intact state is opened unchanged, and copied unchanged when a rebuild is requested`, (t) =>
    withState(type, async (directory) => {
      const expected = pairsOf(type);
      t.deepEqual([...expected.keys()].sort(), [0, 1, 2, 3, 4, undefined]);
      t.deepEqual(await opened(partsFor(type, directory)), { pairs: expected, isDamaged: false, lost: [] });
      t.deepEqual(readdirSync(directory), ['state']);
      const deps = partsFor(type, directory);
      deps.stateDirectory.requestRenewal('a compaction failed');
      t.deepEqual(await opened(deps), { pairs: expected, isDamaged: false, lost: [] });
      t.deepEqual(readdirSync(directory).sort(), ['state', 'state.damaged', 'state.lock']);
      t.deepEqual((await opened(deps)).lost, [], 'once');
    }));

  test(`${type}: shards with a damaged block are dropped entirely, and the others are unchanged`, async (t) => {
    const expected = pairsOf(type);
    let kept = 0;
    for (const part of [0, 0.2, 0.4, 0.6]) {
      await withState(type, async (directory) => {
        const [path] = tablesIn(join(directory, 'state'));
        const deps = partsFor(type, directory);
        corruptFile(path as string, Math.floor(readFileSync(path as string).length * part), 5000);
        deps.stateDirectory.requestRenewal('a value does not match its checksum');
        const { pairs, lost } = await opened(deps);
        const left = [...expected].filter(([shard]) => shard === undefined || !lost.includes(shard));
        t.deepEqual(pairs, new Map(left), `${part}: ${lost}`);
        t.true(lost.length > 0, `${part}`);
        kept += allShards.length - lost.length;
      });
    }
    t.true(kept >= 8, `${kept} of 20 are kept`);
  });

  test(`${type}: a node that crashes repeatedly checks every block`, (t) =>
    withState(type, async (directory) => {
      const [path] = tablesIn(join(directory, 'state'));
      corruptFile(path as string, Math.floor(readFileSync(path as string).length * 0.5), 5000);
      const deps = partsFor(type, directory);
      const lost = async (): Promise<number> => {
        const { engine, lostStateReason } = (await openState(deps)) as OpenedState;
        await engine.close();
        return allShards.filter((id) => lostStateReason(id) !== undefined).length;
      };
      const found = [await lost(), await lost(), await lost(), await lost()];
      t.deepEqual(found.slice(0, 3), [0, 0, 0]);
      t.true((found[3] as number) > 0);
      await deps.stateDirectory.resetCrashCount();
      t.is(await deps.stateDirectory.incrementCrashCount(), 0);
    }));

  test(`${type}: if a data file or the manifest is missing, the node starts with what is left`, (t) =>
    withState(type, async (directory) => {
      const [path] = tablesIn(join(directory, 'state'));
      removeTable(path as string);
      t.deepEqual((await opened(partsFor(type, directory))).lost, allShards);
      rmSync(join(directory, 'state'), { recursive: true });
      cpSync(join(whole.get(type) as string, 'state'), join(directory, 'state'), { recursive: true });
      const before = filesIn(directory);
      rmSync(join(directory, 'state', 'CURRENT'));
      t.deepEqual((await opened(partsFor(type, directory))).lost, allShards);
      t.is(tablesIn(join(directory, 'state.damaged')).length, before.length, 'the newest damage is kept');
    }));

  test(`${type}: nothing changes without other replicas, without free space, or after SIGTERM`, (t) =>
    withState(type, async (directory) => {
      const expected = pairsOf(type);
      const place = new StateDirectory(directory);
      place.requestRenewal('a value does not match its checksum');
      const sole = { ...usualLog, soleVoterShardIds: [2 as ShardId] };
      const blockers: Partial<OpenStateDeps>[] = [
        { readLogMetadata: () => Promise.resolve(sole) },
        { freeBytes: () => Promise.resolve(1000) },
      ];
      for (const blocker of blockers) {
        const deps = partsFor(type, directory, blocker);
        t.deepEqual(await opened(deps), { pairs: expected, isDamaged: true, lost: [] });
      }
      const stopping = AbortSignal.abort();
      t.is(await openState(partsFor(type, directory, { stopping })), undefined);
      t.deepEqual(readdirSync(directory).sort(), ['state', 'state.lock', 'state.reason']);
      rmSync(join(directory, 'state', 'CURRENT'));
      const before = filesIn(directory);
      const error = await t.throwsAsync(openState(partsFor(type, directory, blockers[0])));
      t.true(isRingraftError(error, 'CORRUPT'));
      t.regex(error?.message ?? '', /Nothing was changed/);
      t.deepEqual(filesIn(directory), before);
    }));
}

test('a second process does not touch a state that the first is rebuilding', (t) =>
  withState('rocksdb', async (directory) => {
    const { stateDirectory } = partsFor('rocksdb', directory);
    stateDirectory.requestRenewal('a value does not match its checksum');
    let second: unknown;
    const freeBytes = async (): Promise<number> => {
      // The first process is about to build the new state.
      second = await openState(partsFor('rocksdb', directory)).catch((error: unknown) => error);
      return 1e12;
    };
    t.deepEqual((await opened(partsFor('rocksdb', directory, { freeBytes }))).lost, []);
    t.true(isRingraftError(second, 'LOCKED'));
  }));

test('a state of the other engine is not taken for damage', async (t) => {
  for (const [written, configured] of [['rocksdb', 'classic-level'] as const, ['classic-level', 'rocksdb'] as const]) {
    await withState(written, async (directory) => {
      const before = filesIn(directory);
      const error = await t.throwsAsync(openState(partsFor(configured, directory)));
      t.true(isRingraftError(error, 'CONFIG'));
      t.deepEqual(filesIn(directory), before);
    });
  }
});

test('a rebuild that runs out of file descriptors drops no shard', (t) =>
  withState('classic-level', async (directory) => {
    const deps = partsFor('classic-level', directory, {
      engineAt(path) {
        const engine = openEngine('classic-level', path);
        engine.getMany = (_keys, callback) => callback(new Error('IO error: 000005.ldb: Too many open files'), []);
        return engine;
      },
    });
    deps.stateDirectory.requestRenewal('a compaction failed');
    const state = await openState(deps);
    await state?.engine.close();
    t.deepEqual(
      allShards.filter((id) => state?.lostStateReason(id) !== undefined),
      [],
    );
    t.true(state?.isDamaged);
  }));

test('a start that fails at the limit on open files does not count as a crash', async (t) => {
  for (const [message, crashCount] of [
    ['Too many open files', 0],
    ['Input/output error', 1],
  ] as const) {
    await inDirectory('state', async (directory) => {
      const engineAt = () => ({ open: () => Promise.reject(new Error(message)) }) as never;
      const deps = partsFor('rocksdb', directory, { engineAt });
      await t.throwsAsync(openState(deps), { message });
      t.is(await deps.stateDirectory.incrementCrashCount(), crashCount);
    });
  }
});
