/**
 * Publishes change notifications on NATS for buckets that have `announce` set. Delivery is best effort: no write waits
 * for a notification, and one may be lost.
 *
 * Invariants:
 * 1. A change is announced at most once. Only the node that led the shard in the entry's term announces it, when it
 *    applies the entry. There is one such node, and it applies an entry once per incarnation.
 * 2. If no bucket announces changes, writes have no extra cost.
 */
import { type BucketId, type Clock, isRingraftError, type Logger, userKeyOf } from '../../../base/index.js';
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

/** The pause after NATS denies an announcement. Every denied attempt adds a line to the NATS server's log. */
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
  /** The numbers of changes that were published and that could not be published. */
  readonly counters = { announcements: 0, announcementsLost: 0 };
  private readonly root: string;
  /** Names of the buckets that announce their changes. */
  private names: ReadonlyMap<BucketId, string> = new Map();
  /**
   * The last term in which each local replica led. Entries of that term may be applied after the leadership has ended.
   */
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
    // Terms never decrease along the log, so the entries of one term are contiguous.
    const first = applied.findIndex(({ entry }) => entry.term === term);
    if (first < 0) return;
    const others = applied.slice(first).find(({ entry }) => entry.term !== term);
    const lastRevision = others?.revisionBefore ?? Number.POSITIVE_INFINITY;
    const { revisionBefore } = applied[first] as AppliedEntry;
    const changes = this.parts.store.changedKeysSince(shardId, revisionBefore, this.names);
    if (changes === undefined) this.counters.announcementsLost++;
    else
      for (const change of changes)
        if (change.revision <= lastRevision && change.orderedRevision !== 0) this.announce(change);
  }

  private onRefused(): void {
    const { clock, logger } = this.parts;
    const nowMs = clock.nowMs();
    if (nowMs < this.refusedUntilMs) return;
    this.refusedUntilMs = nowMs + refusedMs;
    const hint = 'to grant the nodes this permission, run `kvctl init --secure DIR --refresh` and reload nats-server';
    logger.warn({}, `NATS refuses change announcements on ${this.root}.>: ${hint}`);
  }

  private announce({ bucketId, kind, key, revision, orderedRevision = revision }: ChangedKey): void {
    const { bus, clock } = this.parts;
    if (clock.nowMs() < this.refusedUntilMs || !bus.isConnected('client')) {
      this.counters.announcementsLost++;
      return;
    }
    const name = this.names.get(bucketId) as string;
    const { subject, payload } = announcementOf(this.root, name, changeWords[kind], userKeyOf(key), orderedRevision);
    try {
      bus.publish('client', subject, payload);
      this.counters.announcements++;
    } catch (error) {
      // The NATS server's `max_payload` may be smaller than a key.
      if (!isRingraftError(error, 'TOO_LARGE')) throw error;
      this.counters.announcementsLost++;
    }
  }
}
