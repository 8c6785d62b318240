/**
 * Takes back the room of keys whose time to live is over. They are invisible from that moment on, everywhere; this is about
 * space alone, and in no hurry.
 *
 * Invariants:
 * 1. Only a leader has keys of its shards reclaimed, by a command in the log: every replica removes the same. Whether the
 *    key is still expired is decided when that command is applied.
 * 2. One round of commands is under way at a time, of at most `maxPerRound` keys.
 * 3. Hints are a node's own: a snapshot brings only those of current values. So a follower can have a stale hint that its leader lacks, and
 *    removes it by itself once it is overdue.
 */
import type { Clock, ShardId, Timer } from '../../../base/index.js';
import { ringHash } from '../../../protocol/ring/index.js';
import { type Command, CommandKind, type MapBucket, ownCommand } from '../../../protocol/wire/index.js';
import type { ExpiredKey, StateMachine } from '../../../storage/state-machine/index.js';
import type { Group } from '../groups/group.js';
import type { RaftGroups } from '../groups/groups.js';
import { proposeOwn } from '../groups/own-entries.js';
import { keptVersions } from '../map/kept-versions.js';
import type { LocalMap } from '../map/local-map.js';

const everyMs = 1000;
/** There is more to do. */
const soonMs = 20;
const maxPerRound = 512;
/** A command whose fate is not known by then is not waited for. */
const patienceMs = 10_000;
/** By then a leader that has the same hint has usually had it removed, which spares the follower a read. */
const overdueMs = 10_000;

export type ExpirySweeperParts = {
  readonly clock: Clock;
  readonly store: StateMachine;
  readonly maps: LocalMap;
  readonly groups: RaftGroups;
  /** Shards that are about to begin here, with the keys of another one. */
  readonly halves: { isExpected(shardId: ShardId): boolean };
};

export class ExpirySweeper {
  private timer: Timer | undefined;
  private stopped = false;
  /** Commands of this round whose fate is open. */
  private open = 0;
  private roundEndsMs = 0;
  /** One check at a time reads values. A later round finds the overdue hints again. */
  private isCheckingHints = false;
  /** Where the next round begins; behind what others lead and have not come to yet. */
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
    const { clock, store, groups } = this.parts;
    if (this.open > 0 && clock.nowMs() < this.roundEndsMs) {
      this.schedule(soonMs);
      return;
    }
    store.hints.due(clock.wallMs(), this.after, maxPerRound).then(
      (keys) => {
        if (this.stopped) return;
        this.reclaim(keys);
        const isFull = keys.length === maxPerRound;
        this.after = isFull ? keys.at(-1)?.hint : undefined;
        this.schedule(isFull ? soonMs : everyMs);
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
      const known = commands.get(group);
      const command = reclaimOf(expired, maps.bucket(expired.bucketId));
      if (known === undefined) commands.set(group, [command]);
      else known.push(command);
    }
    if (strays.length > 0) store.hints.drop(strays);
    if (overdue.length > 0 && !this.isCheckingHints) void this.dropStale(overdue);
    this.roundEndsMs = clock.nowMs() + patienceMs;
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
  ownCommand(CommandKind.Reclaim, bucketId, key, { expiresAtMs, ...keptVersions(bucket) });
