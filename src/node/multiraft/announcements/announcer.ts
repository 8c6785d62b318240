/**
 * Publishes what changes in buckets that announce it, for whoever listens on NATS. A hint: nobody waits for it, and it may be lost.
 *
 * Invariants:
 * 1. No change is announced twice. The node that leads its shard in the term of its entry does it, when it applies the entry: there is
 *    one such node, and in one life it applies an entry once.
 * 2. Where no bucket announces anything, writes cost nothing more.
 */
import { type BucketId, type Clock, isRingraftError, type Logger } from '../../../base/index.js';
import type { Bus } from '../../../protocol/transport/index.js';
import {
  announcementOf,
  announcementRoot,
  type ClusterMap,
  changeWords,
  isAnnouncement,
} from '../../../protocol/wire/index.js';
import type { AppliedEntry, ChangedKey, StateMachine } from '../../../storage/state-machine/index.js';
import type { AppliedFollower, RoleFollower } from '../event-loop/subscribers.js';
import type { Group } from '../groups/group.js';
import type { HostOptions } from '../groups/options.js';
import type { LocalMap } from '../map/local-map.js';

/** For so long nothing is announced after NATS refused it: each attempt is a line in its log. */
const refusedMs = 10_000;

export type AnnouncerParts = {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly bus: Bus;
  readonly store: Pick<StateMachine, 'changedKeysSince'>;
  readonly maps: LocalMap;
  readonly options: Pick<HostOptions, 'subjectPrefix'>;
};

export class Announcer implements AppliedFollower, RoleFollower {
  /** Changes that were published, and those that nobody was told of. */
  readonly counters = { announcements: 0, announcementsLost: 0 };
  private readonly root: string;
  /** Names of the buckets that announce their changes. */
  private names: ReadonlyMap<BucketId, string> = new Map();
  /** The last term in which a group led here: entries of it may be applied after it has ended. */
  private readonly ledTerms = new WeakMap<Group, number>();
  private refusedUntilMs = Number.NEGATIVE_INFINITY;

  constructor(private readonly parts: AnnouncerParts) {
    const { bus, maps, options } = parts;
    this.root = announcementRoot(options.subjectPrefix ?? 'kv');
    this.onMap(maps.current);
    bus.onError((_lane, { code, fields }) => {
      if (code === 'DENIED' && isAnnouncement(fields.subject, this.root)) this.onRefused();
    });
  }

  onMap({ buckets }: Pick<ClusterMap, 'buckets'>): void {
    const announcing = buckets.filter(({ announce, isRemoved }) => announce === true && !isRemoved);
    this.names = new Map(announcing.map(({ id, name }) => [id, name]));
  }

  onRole(group: Group): void {
    if (group.leaderTerm > 0) this.ledTerms.set(group, group.leaderTerm);
  }

  onApplied(group: Group, applied: readonly AppliedEntry[]): void {
    if (this.names.size === 0) return;
    const { raft, shardId } = group;
    const term = raft.isLeader ? raft.currentTerm : this.ledTerms.get(group);
    // Terms only grow along the log: those of one term stand together.
    const first = applied.findIndex(({ entry }) => entry.term === term);
    if (first < 0) return;
    const others = applied.slice(first).find(({ entry }) => entry.term !== term);
    const lastRevision = others?.revisionBefore ?? Number.POSITIVE_INFINITY;
    const { revisionBefore } = applied[first] as AppliedEntry;
    const changes = this.parts.store.changedKeysSince(shardId, revisionBefore, this.names);
    if (changes === undefined) this.counters.announcementsLost++;
    else for (const change of changes) if (change.revision <= lastRevision) this.announce(change);
  }

  private onRefused(): void {
    const { clock, logger } = this.parts;
    const nowMs = clock.nowMs();
    if (nowMs < this.refusedUntilMs) return;
    this.refusedUntilMs = nowMs + refusedMs;
    const hint = '`kvctl init --secure DIR --refresh` gives nodes the right, and nats-server takes it by a reload';
    logger.warn({}, `NATS refuses what buckets announce on ${this.root}.>: ${hint}`);
  }

  private announce({ bucketId, kind, key, revision }: ChangedKey): void {
    const { bus, clock } = this.parts;
    if (clock.nowMs() < this.refusedUntilMs || !bus.isConnected('client')) {
      this.counters.announcementsLost++;
      return;
    }
    const name = this.names.get(bucketId) as string;
    const { subject, payload } = announcementOf(this.root, name, changeWords[kind], key, revision);
    try {
      bus.publish('client', subject, payload);
      this.counters.announcements++;
    } catch (error) {
      // A server that takes less than a key.
      if (!isRingraftError(error, 'TOO_LARGE')) throw error;
      this.counters.announcementsLost++;
    }
  }
}
