/**
 * Reclaims the disk space of keys whose TTL has expired. Expired keys are already invisible to all reads, so this is
 * not urgent, except that the watchers of an ordered bucket wait for the marker.
 *
 * Invariants:
 * 1. Only a leader reclaims the keys of its shards, through a log command, so that every replica removes the same keys.
 *    Whether a key is still expired is decided when the command is applied.
 * 2. One round of commands is in flight at a time, with at most `maxPerRound` keys.
 * 3. Expiry hints are local to a node, and a snapshot brings only those of current values. A follower can therefore
 *    have a stale hint that its leader lacks. It removes such a hint itself once the hint is overdue.
 */
import type { Clock, ShardId, Timer } from '../../../base/index.js';
import { ringHash } from '../../../protocol/ring/index.js';
import { type Command, CommandKind, type MapBucket, ownCommand } from '../../../protocol/wire/index.js';
import type { ExpiredKey, StateMachine } from '../../../storage/state-machine/index.js';
import type { Group } from '../groups/group.js';
import type { RaftGroups } from '../groups/groups.js';
import { proposeOwn } from '../groups/own-entries.js';
import { encodeMarkerTtl, keptVersions } from '../map/kept-versions.js';
import type { LocalMap } from '../map/local-map.js';

const everyMs = 1000;
/** The interval while a bucket has a marker TTL. Its clients wait for markers, which may last only a second. */
const withMarkersMs = 200;
/** The delay before the next round while work remains. */
const soonMs = 20;
const maxPerRound = 512;
/** How long a round waits for the outcome of its commands. */
const timeoutMs = 10_000;
/**
 * The age at which a follower checks a hint itself. By then a leader with the same hint has usually reclaimed the key,
 * which saves the follower a read.
 */
const overdueMs = 10_000;
/**
 * How long an ordered mirror waits for its source's marker of an expiry. It cannot write a marker of its own, so reclaiming
 * the value resets its watchers.
 */
const sourceMarkerMs = 10_000;

export type ExpirySweeperParts = {
  readonly clock: Clock;
  readonly store: StateMachine;
  readonly maps: LocalMap;
  readonly groups: RaftGroups;
  /** Tells whether a split is about to create a shard's local replica from the keys of another shard. */
  readonly halves: { isExpected(shardId: ShardId): boolean };
};

export class ExpirySweeper {
  private timer: Timer | undefined;
  private stopped = false;
  /** The number of proposed entries whose outcome is not known yet. */
  private open = 0;
  private roundEndsMs = 0;
  /** Only one check of hints reads values at a time. A later round finds skipped hints again. */
  private isCheckingHints = false;
  /**
   * The position at which the next round continues to read expiry hints. It moves past hints that leaders on other
   * nodes have not reclaimed yet.
   */
  private after: Buffer | undefined;
  readonly counters = { expiredReclaimed: 0 };

  constructor(private readonly parts: ExpirySweeperParts) {}

  start(): void {
    this.schedule(everyMs);
  }

  stop(): void {
    this.stopped = true;
    this.timer?.cancel();
  }

  private schedule(afterMs: number): void {
    if (!this.stopped) this.timer = this.parts.clock.after(afterMs, () => this.round());
  }

  private round(): void {
    const { clock, store, groups, maps } = this.parts;
    if (this.open > 0 && clock.nowMs() < this.roundEndsMs) {
      this.schedule(soonMs);
      return;
    }
    const intervalMs = maps.current.buckets.some(({ markerTtlMs }) => markerTtlMs) ? withMarkersMs : everyMs;
    store.hints.flushDueBy(clock.wallMs() + intervalMs);
    store.hints.due(clock.wallMs(), this.after, maxPerRound).then(
      (keys) => {
        if (this.stopped) return;
        this.reclaim(keys);
        const isFull = keys.length === maxPerRound;
        this.after = isFull ? keys.at(-1)?.hint : undefined;
        this.schedule(isFull ? soonMs : intervalMs);
      },
      (error: unknown) => groups.fail(error),
    );
  }

  private reclaim(keys: readonly ExpiredKey[]): void {
    const { maps, groups, store, clock, halves } = this.parts;
    const commands = new Map<Group, Command[]>();
    const strays: ExpiredKey[] = [];
    const overdue: ExpiredKey[] = [];
    for (const expired of keys) {
      const shardId = maps.shardAt(ringHash(expired.key));
      const group = groups.get(shardId);
      if (group === undefined && !halves.isExpected(shardId)) strays.push(expired);
      if (group === undefined || group.installing) continue;
      if (!group.raft.isLeader) {
        if (expired.expiresAtMs < clock.wallMs() - overdueMs) overdue.push(expired);
        continue;
      }
      const bucket = maps.bucket(expired.bucketId);
      if (bucket?.ordered && bucket.mirror && expired.expiresAtMs > clock.wallMs() - sourceMarkerMs) continue;
      const known = commands.get(group);
      const command = reclaimOf(expired, bucket);
      if (known === undefined) commands.set(group, [command]);
      else known.push(command);
    }
    if (strays.length > 0) store.hints.drop(strays);
    if (overdue.length > 0 && !this.isCheckingHints) void this.dropStale(overdue);
    this.roundEndsMs = clock.nowMs() + timeoutMs;
    for (const [group, some] of commands) {
      for (const entry of store.oldValues.divide(group.shardId, some)) this.propose(group, entry);
    }
  }

  private async dropStale(hints: readonly ExpiredKey[]): Promise<void> {
    const { store, groups, maps } = this.parts;
    // A snapshot that is being installed may bring the key back.
    const isSettled = ({ key }: ExpiredKey): boolean => groups.get(maps.shardAt(ringHash(key)))?.installing !== true;
    this.isCheckingHints = true;
    await store.hints.dropStale(hints, isSettled);
    this.isCheckingHints = false;
  }

  private propose(group: Group, commands: Command[]): void {
    const proposed = proposeOwn(this.parts, group, commands);
    if (proposed === undefined) return;
    this.open++;
    const settle = (): void => {
      this.open--;
      this.counters.expiredReclaimed += commands.length;
    };
    group.proposals.push({ index: proposed.index, term: proposed.term, operations: [], settle });
    this.parts.groups.mark(group);
  }
}

const reclaimOf = ({ bucketId, key, expiresAtMs }: ExpiredKey, bucket: MapBucket | undefined): Command =>
  ownCommand(CommandKind.Reclaim, bucketId, key, {
    expiresAtMs,
    value: encodeMarkerTtl(bucket?.markerTtlMs),
    ...keptVersions(bucket),
  });
