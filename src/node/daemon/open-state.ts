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
import {
  append,
  type Clock,
  isDiskFullError,
  isRingraftError,
  type Logger,
  messageOf,
  RingraftError,
  type ShardId,
} from '../../base/index.js';
import { allShards, type ClusterMap } from '../../protocol/wire/index.js';
import { type Engine, type KeyRange, unreadableRanges, writtenBy, wrongTables } from '../../storage/engine/index.js';
import { copyReadable, leaderlessPart, rangesOfPart, savedMapIn } from '../../storage/state-machine/index.js';
import { decodeSavedMap } from '../cluster/index.js';
import { salvageReplicas } from '../leaderless/index.js';
import { LocalMap, type LogFacts } from '../multiraft/index.js';
import type { StateDirectory } from './state-directory.js';

/**
 * After this many early crashes in a row, every block is checked. Both engines abort the process on some kinds of
 * damaged block.
 */
const maxEarlyCrashes = 3;
const settledAfterMs = 60_000;
/** The space that must remain free beside a new engine, for the log. */
const spareBytes = 64 * 1024 * 1024;

export type StateParts = {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly place: StateDirectory;
  /** Creates the engine for a directory, without opening it. */
  readonly engineAt: (path: string) => Engine;
  /** Called only if the state is damaged, and only when no other process can have the log open. */
  readonly logFacts: () => Promise<LogFacts>;
  readonly freeBytes: () => Promise<number>;
  readonly stopping: AbortSignal;
};

export type OpenState = {
  readonly engine: Engine;
  /** Whether the state is damaged and could not be renewed. Another attempt in this incarnation would be useless. */
  readonly isDamaged: boolean;
  /** Returns why a shard's state was dropped in the renewal, or undefined if it was not. */
  readonly lostState: (shardId: ShardId) => string | undefined;
};

/** The result of the check at start. `engine` is undefined if it does not open. */
type Found = { readonly engine: Engine | undefined; readonly damage: string | undefined };

/**
 * Resolves with undefined if stopped before it is done. If the state is unusable, rejects with CORRUPT and changes
 * nothing.
 */
export async function openState(parts: StateParts): Promise<OpenState | undefined> {
  const { place } = parts;
  if (await place.isRenewing()) await alone(parts, () => place.finish());
  const found = await look(parts);
  const { engine, damage } = found;
  if (engine !== undefined && damage === undefined) return { engine, isDamaged: false, lostState: () => undefined };
  return alone(parts, () => renew(parts, found.engine, damage ?? ''));
}

/** Runs `work` while holding `state.lock`. Rejects with LOCKED if another process is renewing the state. */
async function alone<T>({ place, engineAt }: StateParts, work: () => Promise<T>): Promise<T> {
  const lock = engineAt(place.lock);
  await lock.open();
  try {
    return await work();
  } finally {
    await lock.close();
  }
}

async function look({ clock, place, engineAt }: StateParts): Promise<Found> {
  if (await place.hasLostItsFiles()) return { engine: undefined, damage: `${place.path}/CURRENT is missing` };
  const engine = engineAt(place.path);
  const writer = await writtenBy(place.path);
  if (writer !== undefined && writer !== engine.name) {
    const message = `${place.path} was written by engine ${writer}, but the configuration selects ${engine.name}: set engine.type to ${writer}`;
    throw new RingraftError('CONFIG', message);
  }
  const earlyCrashes = await place.beginIncarnation();
  clock.after(settledAfterMs, () => void place.settle().catch(() => {}));
  try {
    await engine.open();
  } catch (error) {
    // A full disk is no sign of damage, so this start does not count as a crash.
    if (isDiskFullError(error)) await place.settle();
    if (!isRingraftError(error, 'CORRUPT')) throw error;
    return { engine: undefined, damage: error.message };
  }
  if (await place.isRenewing()) {
    await engine.close();
    throw new RingraftError(
      'LOCKED',
      `${place.path} is being rebuilt by another process. Wait for that process, or stop it`,
    );
  }
  const problems = [await place.askedFor(), ...(await wrongTables(engine))].filter((each) => each !== undefined);
  if (problems.length === 0 && earlyCrashes >= maxEarlyCrashes) {
    const damaged = await unreadableRanges(engine, () => {});
    if (damaged.length > 0)
      problems.push(`the node crashed ${earlyCrashes} times, and its files have unreadable blocks`);
  }
  // The value files are checked last, because their check reads the LSM tree.
  if (problems.length === 0) append(problems, (await engine.apart?.check()) ?? []);
  return { engine, damage: problems.length === 0 ? undefined : problems.join(', ') };
}

async function renew(parts: StateParts, old: Engine | undefined, damage: string): Promise<OpenState | undefined> {
  const { place, logger, engineAt, stopping } = parts;
  const obstacle = await obstacleTo(parts, old);
  if (obstacle !== undefined) return asItIs(parts, old, damage, obstacle);
  logger.warn(
    { damage },
    'the state is damaged: rebuilding it from the readable data. The node starts when that is done; check the disk',
  );
  let leftOut: ReadonlyMap<ShardId, string> | undefined;
  try {
    leftOut = await build(parts, old);
  } catch (error) {
    await place.finish();
    if (!stopping.aborted) return asItIs(parts, old, damage, messageOf(error));
    await old?.close();
    await place.settle();
    return undefined;
  }
  // A failed close is harmless: whatever the old engine cannot write is in the new one.
  await old?.close().catch(() => {});
  await place.replace();
  const replaced = leftOut === undefined ? 'all' : [...leftOut.keys()];
  const outcome =
    replaced.length === 0
      ? 'the state was rebuilt with no data missing; the old files are kept'
      : 'the state was rebuilt: these shards are restored from the log or from other nodes; the old files are kept';
  logger.warn(
    { damage, replaced, kept: place.damaged },
    `${outcome}. Check the disk, and read "A damaged state" in docs/operations.md before you delete them`,
  );
  const engine = engineAt(place.path);
  await engine.open();
  const lostState = (shardId: ShardId): string | undefined =>
    leftOut === undefined || leftOut.has(shardId) ? `its state was damaged: ${damage}` : undefined;
  return { engine, isDamaged: false, lostState };
}

/** Returns why the state must not be renewed, if there is a reason. */
async function obstacleTo({ logFacts, freeBytes }: StateParts, old: Engine | undefined): Promise<string | undefined> {
  const { hasReplicas, soleReplicas } = await logFacts();
  if (!hasReplicas) return 'the log does not record which replicas this node had';
  if (soleReplicas.length > 0) return 'no other node has a replica of its shards';
  const bytesApart = old?.apart?.figures().bytes ?? 0;
  const wanted = (old?.tables() ?? []).reduce((sum, { bytes }) => sum + bytes, spareBytes + bytesApart);
  const free = await freeBytes();
  return free < wanted ? `a rebuild needs ${wanted} bytes of disk space, and ${free} are free` : undefined;
}

/**
 * Fills `state.renewing`. Resolves with the shards that were left out, or with undefined if all were because the old
 * engine or the cluster map saved in it is unreadable.
 */
async function build(
  { clock, place, engineAt, stopping }: StateParts,
  old: Engine | undefined,
): Promise<ReadonlyMap<ShardId, string> | undefined> {
  const goesOn = (): void => stopping.throwIfAborted();
  const next = engineAt(place.renewing);
  await next.open();
  try {
    if (old === undefined) return undefined;
    const damaged = await unreadableRanges(old, goesOn);
    const map = await mapIn(old, damaged);
    if (map === undefined) return undefined;
    const maps = new LocalMap(map);
    const shards = allShards(map).map(({ id }) => ({ shardId: id, arc: maps.firstArcOf(id) }));
    const leftOut = await copyReadable({ clock, from: old, to: next, damaged, shards, goesOn });
    const part = { from: leaderlessPart(old), to: leaderlessPart(next), damaged: rangesOfPart(damaged, old.tables()) };
    await salvageReplicas({ clock, ...part, goesOn }, map);
    return leftOut;
  } finally {
    await next.close();
  }
}

async function mapIn(engine: Engine, damaged: readonly KeyRange[]): Promise<ClusterMap | undefined> {
  const saved = await savedMapIn(engine, damaged);
  try {
    return saved === undefined ? undefined : decodeSavedMap(saved);
  } catch {
    return undefined;
  }
}

function asItIs(
  { logger, place }: StateParts,
  engine: Engine | undefined,
  damage: string,
  obstacle: string,
): OpenState {
  if (engine === undefined) {
    throw new RingraftError(
      'CORRUPT',
      `${damage}. The state cannot be rebuilt: ${obstacle}. Nothing was changed; restore ${place.path} from a copy, or see docs/operations.md`,
      { fields: { hasAdvice: true } },
    );
  }
  logger.error(
    { damage, obstacle },
    'the state is damaged and cannot be rebuilt: serving the data that is still readable. See "A damaged state" in docs/operations.md',
  );
  return { engine, isDamaged: true, lostState: () => undefined };
}
