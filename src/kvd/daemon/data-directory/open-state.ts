/**
 * Opens the engine that holds the node's state, and salvages (renews) it first if it is damaged. The readable data is
 * copied to a new engine, and the replicas of the remaining shards are restored from their log or their leaders
 * (src/node/multiraft/replicas/open-groups.ts).
 *
 * Invariants:
 * 1. No data is dropped of which this node has the only replica. In that case the engine is used as it is, or the node
 *    does not start.
 * 2. A renewal that cannot be finished changes nothing.
 * 3. Only one process renews at a time. `state.lock` is held while the engine itself cannot be locked.
 */
import { append, isRingraftError, messageOf, RingraftError, type Runtime, type ShardId } from '../../../base/index.js';
import { decodeSavedMap } from '../../../node/cluster/index.js';
import { salvageReplicas } from '../../../node/leaderless/index.js';
import { LocalMap, type LogSummary } from '../../../node/multiraft/index.js';
import { allShards, type ClusterMap } from '../../../protocol/wire/index.js';
import {
  type Engine,
  engineTypeOfDirectory,
  findTableProblems,
  type KeyRange,
  unreadableRanges,
} from '../../../storage/engine/index.js';
import {
  copyReadableShards,
  damagedLeaderlessRanges,
  leaderlessNamespace,
  readSavedMapIfIntact,
} from '../../../storage/state-machine/index.js';
import type { StateDirectory } from './state-directory.js';

/**
 * After this many early crashes in a row, every block is checked. Both engines abort the process on some kinds of
 * damaged block.
 */
const maxEarlyCrashes = 3;
const earlyCrashWindowMs = 60_000;
/** The space that must remain free beside a new engine, for the log. */
const spareBytes = 64 * 1024 * 1024;

export type OpenStateDeps = Pick<Runtime, 'clock' | 'logger'> & {
  readonly stateDirectory: StateDirectory;
  /** Creates the engine for a directory, without opening it. */
  readonly engineAt: (path: string) => Engine;
  /** Called only if the state is damaged, and only when no other process can have the log open. */
  readonly readLogMetadata: () => Promise<LogSummary>;
  readonly freeBytes: () => Promise<number>;
  readonly stopping: AbortSignal;
};

export type OpenedState = {
  readonly engine: Engine;
  /** Whether the state is damaged and could not be renewed. Another attempt in this incarnation would be useless. */
  readonly isDamaged: boolean;
  /** Returns why a shard's state was dropped in the renewal, or undefined if it was not. */
  readonly lostStateReason: (shardId: ShardId) => string | undefined;
};

/** The result of the check at start. `engine` is undefined if it does not open. */
type StateCheckResult = { readonly engine: Engine | undefined; readonly damage: string | undefined };

/**
 * Resolves with undefined if stopped before it is done. If the state is unusable, rejects with CORRUPT and changes
 * nothing.
 */
export async function openState(deps: OpenStateDeps): Promise<OpenedState | undefined> {
  const { stateDirectory } = deps;
  if (await stateDirectory.isRenewing()) await withStateLock(deps, () => stateDirectory.finishRenewal());
  const checkResult = await openAndCheckEngine(deps);
  const { engine, damage } = checkResult;
  if (engine !== undefined && damage === undefined)
    return { engine, isDamaged: false, lostStateReason: () => undefined };
  return withStateLock(deps, () => rebuildState(deps, checkResult.engine, damage ?? ''));
}

/** Runs `work` while holding `state.lock`. Rejects with LOCKED if another process is renewing the state. */
async function withStateLock<T>({ stateDirectory, engineAt }: OpenStateDeps, work: () => Promise<T>): Promise<T> {
  const lock = engineAt(stateDirectory.lockPath);
  await lock.open();
  try {
    return await work();
  } finally {
    await lock.close();
  }
}

async function openAndCheckEngine({ clock, stateDirectory, engineAt }: OpenStateDeps): Promise<StateCheckResult> {
  if (await stateDirectory.isCurrentFileMissing())
    return { engine: undefined, damage: `${stateDirectory.path}/CURRENT is missing` };
  const engine = engineAt(stateDirectory.path);
  const writerEngineName = await engineTypeOfDirectory(stateDirectory.path);
  if (writerEngineName !== undefined && writerEngineName !== engine.name) {
    const message = `${stateDirectory.path} was written by engine ${writerEngineName}, but the configuration selects ${engine.name}: set engine.type to ${writerEngineName}`;
    throw new RingraftError('CONFIG', message);
  }
  const earlyCrashes = await stateDirectory.incrementCrashCount();
  clock.after(earlyCrashWindowMs, () => void stateDirectory.resetCrashCount().catch(() => {}));
  try {
    await engine.open();
  } catch (error) {
    stateDirectory.resetCrashCountIfShortage(error);
    if (!isRingraftError(error, 'CORRUPT')) throw error;
    return { engine: undefined, damage: error.message };
  }
  if (await stateDirectory.isRenewing()) {
    await engine.close();
    throw new RingraftError(
      'LOCKED',
      `${stateDirectory.path} is being rebuilt by another process. Wait for that process, or stop it`,
    );
  }
  const problems = [await stateDirectory.renewalReason(), ...(await findTableProblems(engine))].filter(
    (problem) => problem !== undefined,
  );
  if (problems.length === 0 && earlyCrashes >= maxEarlyCrashes) {
    const damagedRanges = await unreadableRanges(engine, () => {});
    if (damagedRanges.length > 0)
      problems.push(`the node crashed ${earlyCrashes} times, and its files have unreadable blocks`);
  }
  // The value files are checked last, because their check reads the LSM tree.
  if (problems.length === 0) append(problems, (await engine.separatedValues?.findDamagedFiles()) ?? []);
  return { engine, damage: problems.length === 0 ? undefined : problems.join(', ') };
}

async function rebuildState(
  deps: OpenStateDeps,
  oldEngine: Engine | undefined,
  damage: string,
): Promise<OpenedState | undefined> {
  const { stateDirectory, logger, engineAt, stopping } = deps;
  const blocker = await rebuildBlocker(deps, oldEngine);
  if (blocker !== undefined) return useDamagedState(deps, oldEngine, damage, blocker);
  logger.warn(
    { damage },
    'the state is damaged: rebuilding it from the readable data. The node starts when that is done; check the disk',
  );
  let omittedShards: ReadonlyMap<ShardId, string> | undefined;
  try {
    omittedShards = await copyToNewEngine(deps, oldEngine);
  } catch (error) {
    await stateDirectory.finishRenewal();
    if (!stopping.aborted) return useDamagedState(deps, oldEngine, damage, messageOf(error));
    await oldEngine?.close();
    await stateDirectory.resetCrashCount();
    return undefined;
  }
  // A failed close is harmless: whatever the old engine cannot write is in the new one.
  await oldEngine?.close().catch(() => {});
  await stateDirectory.swapInRenewed();
  const replaced = omittedShards === undefined ? 'all' : [...omittedShards.keys()];
  const outcome =
    replaced.length === 0
      ? 'the state was rebuilt with no data missing; the old files are kept'
      : 'the state was rebuilt: these shards are restored from the log or from other nodes; the old files are kept';
  logger.warn(
    { damage, replaced, kept: stateDirectory.damagedPath },
    `${outcome}. Check the disk, and read "A damaged state" in docs/operations.md before you delete them`,
  );
  const engine = engineAt(stateDirectory.path);
  await engine.open();
  const lostStateReason = (shardId: ShardId): string | undefined =>
    omittedShards === undefined || omittedShards.has(shardId) ? `its state was damaged: ${damage}` : undefined;
  return { engine, isDamaged: false, lostStateReason };
}

/** Returns why the state must not be renewed, if there is a reason. */
async function rebuildBlocker(
  { readLogMetadata, freeBytes }: OpenStateDeps,
  oldEngine: Engine | undefined,
): Promise<string | undefined> {
  const { hasReplicas, soleVoterShardIds } = await readLogMetadata();
  if (!hasReplicas) return 'the log does not record which replicas this node had';
  if (soleVoterShardIds.length > 0) return 'no other node has a replica of its shards';
  const valueFileBytes = oldEngine?.separatedValues?.metrics().bytes ?? 0;
  const requiredBytes = (oldEngine?.tables() ?? []).reduce(
    (sum, { bytes }) => sum + bytes,
    spareBytes + valueFileBytes,
  );
  const availableBytes = await freeBytes();
  return availableBytes < requiredBytes
    ? `a rebuild needs ${requiredBytes} bytes of disk space, and ${availableBytes} are free`
    : undefined;
}

/**
 * Fills `state.renewingPath`. Resolves with the shards that were left out, or with undefined if all were because the old
 * engine or the cluster map saved in it is unreadable.
 */
async function copyToNewEngine(
  { clock, stateDirectory, engineAt, stopping }: OpenStateDeps,
  oldEngine: Engine | undefined,
): Promise<ReadonlyMap<ShardId, string> | undefined> {
  const throwIfStopping = (): void => stopping.throwIfAborted();
  const newEngine = engineAt(stateDirectory.renewingPath);
  await newEngine.open();
  try {
    if (oldEngine === undefined) return undefined;
    const damagedRanges = await unreadableRanges(oldEngine, throwIfStopping);
    const map = await readSavedMap(oldEngine, damagedRanges);
    if (map === undefined) return undefined;
    const localMap = new LocalMap(map);
    const shards = allShards(map).map(({ id }) => ({ shardId: id, arc: localMap.originalArcOf(id) }));
    const omittedShards = await copyReadableShards({
      clock,
      sourceEngine: oldEngine,
      targetEngine: newEngine,
      damagedRanges,
      shards,
      throwIfAborted: throwIfStopping,
    });
    const leaderlessCopy = {
      sourceEngine: leaderlessNamespace(oldEngine),
      targetEngine: leaderlessNamespace(newEngine),
      damagedRanges: damagedLeaderlessRanges(damagedRanges, oldEngine.tables()),
    };
    await salvageReplicas({ clock, ...leaderlessCopy, throwIfAborted: throwIfStopping }, map);
    return omittedShards;
  } finally {
    await newEngine.close();
  }
}

async function readSavedMap(engine: Engine, damagedRanges: readonly KeyRange[]): Promise<ClusterMap | undefined> {
  const savedMapBytes = await readSavedMapIfIntact(engine, damagedRanges);
  try {
    return savedMapBytes === undefined ? undefined : decodeSavedMap(savedMapBytes);
  } catch {
    return undefined;
  }
}

function useDamagedState(
  { logger, stateDirectory }: OpenStateDeps,
  engine: Engine | undefined,
  damage: string,
  blocker: string,
): OpenedState {
  if (engine === undefined) {
    throw new RingraftError(
      'CORRUPT',
      `${damage}. The state cannot be rebuilt: ${blocker}. Nothing was changed; restore ${stateDirectory.path} from a copy, or see docs/operations.md`,
      { fields: { hasAdvice: true } },
    );
  }
  logger.error(
    { damage, obstacle: blocker },
    'the state is damaged and cannot be rebuilt: serving the data that is still readable. See "A damaged state" in docs/operations.md',
  );
  return { engine, isDamaged: true, lostStateReason: () => undefined };
}
