/**
 * Reclaims the disk space of keys whose TTL has expired. Expired keys are already invisible to all reads, so this is
 * not urgent, except that the watchers of an ordered bucket wait for the marker. A write that needs a key's quota does
 * not wait for it (`ExpiredSpace`).
 *
 * Invariants:
 * 1. Only a leader reclaims the keys of its shards, through a log command, so that every replica removes the same keys.
 *    Whether a key is still expired is decided when the command is applied.
 * 2. One round of commands is in flight at a time, with at most `maxKeysPerRound` keys.
 * 3. Expiry hints are local to a node, and a snapshot brings only those of current values. A follower can therefore
 *    have a stale hint that its leader lacks. It removes such a hint itself once the hint is overdue.
 */
import type { ShardId, Timer } from '../../../base/index.js';
import { ringHash } from '../../../protocol/ring/index.js';
import { CommandKind, internalCommand, type LogCommand, type MapBucket } from '../../../protocol/wire/index.js';
import type { ExpiredKey } from '../../../storage/state-machine/index.js';
import type { HostContext } from '../context.js';
import type { RaftGroup } from '../groups/group.js';
import { proposeInternal } from '../groups/internal-proposals.js';
import { isPlacedOn } from '../map/local-map.js';
import { encodeMarkerTtl, versionRetentionOf } from '../map/version-retention.js';

const sweepIntervalMs = 1000;
/** The interval while a bucket has a marker TTL. Its clients wait for markers, which may last only a second. */
const markerSweepIntervalMs = 200;
/** The delay before the next round while work remains. */
const busyIntervalMs = 20;
const maxKeysPerRound = 512;
/** How long a round waits for the outcome of its commands. */
const roundTimeoutMs = 10_000;
/**
 * The age at which a follower checks a hint itself. By then a leader with the same hint has usually reclaimed the key,
 * which saves the follower a read.
 */
const hintOverdueMs = 10_000;
/**
 * How long an ordered mirror waits for its source's marker of an expiry. It cannot write a marker of its own, so reclaiming
 * the value resets its watchers.
 */
const sourceMarkerWaitMs = 10_000;

export type ExpirySweeperDeps = HostContext & {
  /** Tells whether a split is about to create a shard's local replica from the keys of another shard. */
  readonly splitReplicas: { isPendingFromSplit(shardId: ShardId): boolean };
};

export class ExpirySweeper {
  private timer: Timer | undefined;
  private isStopped = false;
  /** The number of proposed entries whose outcome is not known yet. */
  private inflightProposals = 0;
  private roundDeadlineMs = 0;
  /** Only one check of hints reads values at a time. A later round finds skipped hints again. */
  private isCheckingHints = false;
  /**
   * The position at which the next round continues to read expiry hints. It moves past hints that leaders on other
   * nodes have not reclaimed yet.
   */
  private hintCursor: Buffer | undefined;
  readonly counters = { expiredReclaimed: 0 };

  constructor(private readonly deps: ExpirySweeperDeps) {}

  start(): void {
    this.schedule(sweepIntervalMs);
  }

  stop(): void {
    this.isStopped = true;
    this.timer?.cancel();
  }

  private schedule(delayMs: number): void {
    if (!this.isStopped) this.timer = this.deps.clock.after(delayMs, () => this.runRound());
  }

  private runRound(): void {
    const { clock, store, groups, localMap } = this.deps;
    if (this.inflightProposals > 0 && clock.nowMs() < this.roundDeadlineMs) {
      this.schedule(busyIntervalMs);
      return;
    }
    const intervalMs = localMap.current.buckets.some(({ markerTtlMs }) => markerTtlMs)
      ? markerSweepIntervalMs
      : sweepIntervalMs;
    store.expiryHints.flushDueBy(clock.wallMs() + intervalMs);
    store.expiryHints.dueHints(clock.wallMs(), this.hintCursor, maxKeysPerRound).then(
      (keys) => {
        if (this.isStopped) return;
        this.reclaim(keys);
        const isRoundFull = keys.length === maxKeysPerRound;
        this.hintCursor = isRoundFull ? keys.at(-1)?.hintKey : undefined;
        this.schedule(isRoundFull ? busyIntervalMs : intervalMs);
      },
      (error: unknown) => groups.fail(error),
    );
  }

  private reclaim(keys: readonly ExpiredKey[]): void {
    const { localMap, groups, store, clock } = this.deps;
    const commandsByGroup = new Map<RaftGroup, LogCommand[]>();
    const orphanedHints: ExpiredKey[] = [];
    const overdueHints: ExpiredKey[] = [];
    for (const expiredKey of keys) {
      const shardId = localMap.shardAt(ringHash(expiredKey.key));
      const group = groups.get(shardId);
      if (group === undefined && !this.mayKeepKeysOf(shardId)) orphanedHints.push(expiredKey);
      if (group === undefined || group.isInstallingSnapshot) continue;
      if (!group.raft.isLeader) {
        if (expiredKey.expiresAtMs < clock.wallMs() - hintOverdueMs) overdueHints.push(expiredKey);
        continue;
      }
      const bucket = localMap.bucket(expiredKey.bucketId);
      if (bucket?.ordered && bucket.mirror && expiredKey.expiresAtMs > clock.wallMs() - sourceMarkerWaitMs) continue;
      const groupCommands = commandsByGroup.get(group);
      const command = reclaimCommand(expiredKey, bucket);
      if (groupCommands === undefined) commandsByGroup.set(group, [command]);
      else groupCommands.push(command);
    }
    if (orphanedHints.length > 0) store.expiryHints.drop(orphanedHints);
    if (overdueHints.length > 0 && !this.isCheckingHints) void this.dropStaleHints(overdueHints);
    this.roundDeadlineMs = clock.nowMs() + roundTimeoutMs;
    for (const [group, groupCommands] of commandsByGroup) {
      for (const entryCommands of store.oldValueBudget.splitIntoEntries(group.shardId, groupCommands))
        this.propose(group, entryCommands);
    }
  }

  /** A split, or a forced recovery, can make a replica from keys that have none now. Those keys need their hints. */
  private mayKeepKeysOf(shardId: ShardId): boolean {
    const { localMap, options, splitReplicas } = this.deps;
    const shard = localMap.shard(shardId);
    return (shard !== undefined && isPlacedOn(shard, options.nodeId)) || splitReplicas.isPendingFromSplit(shardId);
  }

  private async dropStaleHints(hints: readonly ExpiredKey[]): Promise<void> {
    const { store, groups, localMap } = this.deps;
    // A snapshot that is being installed may bring the key back.
    const isNotInstalling = ({ key }: ExpiredKey): boolean =>
      groups.get(localMap.shardAt(ringHash(key)))?.isInstallingSnapshot !== true;
    this.isCheckingHints = true;
    await store.expiryHints.dropStale(hints, isNotInstalling);
    this.isCheckingHints = false;
  }

  private propose(group: RaftGroup, commands: LogCommand[]): void {
    const position = proposeInternal(this.deps, group, commands);
    if (position === undefined) return;
    this.inflightProposals++;
    const onOutcome = (): void => {
      this.inflightProposals--;
      this.counters.expiredReclaimed += commands.length;
    };
    group.proposals.push({ index: position.index, term: position.term, operations: [], onOutcome });
    this.deps.groups.markForTurn(group);
  }
}

export const reclaimCommand = ({ bucketId, key, expiresAtMs }: ExpiredKey, bucket: MapBucket | undefined): LogCommand =>
  internalCommand(CommandKind.Reclaim, bucketId, key, {
    expiresAtMs,
    value: encodeMarkerTtl(bucket?.markerTtlMs),
    ...versionRetentionOf(bucket),
  });
