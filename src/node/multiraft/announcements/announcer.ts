/**
 * Publishes change notifications on NATS for buckets that have `announce` set. Delivery is best effort: no write waits
 * for a notification, and one may be lost.
 *
 * Invariants:
 * 1. A change is announced at most once. Only the node that led the shard in the entry's term announces it, when it
 *    applies the entry. There is one such node, and it applies an entry once per incarnation.
 * 2. If no bucket announces changes, writes have no extra cost.
 */
import { type BucketId, isRingraftError, userKeyOf } from '../../../base/index.js';
import {
  announcementOf,
  announcementRoot,
  type ClusterMap,
  changeNames,
  isAnnouncement,
} from '../../../protocol/wire/index.js';
import type { AppliedEntry, ChangedKey } from '../../../storage/state-machine/index.js';
import type { HostContext } from '../context.js';
import type { AppliedListener, RoleListener } from '../event-loop/subscribers.js';
import type { RaftGroup } from '../groups/group.js';

/** The pause after NATS denies an announcement. Every denied attempt adds a line to the NATS server's log. */
const deniedPauseMs = 10_000;

export class Announcer implements AppliedListener, RoleListener {
  /** The numbers of changes that were published and that could not be published. */
  readonly counters = { announcements: 0, announcementsLost: 0 };
  /** Whether the node leaves its prefix, and so these subjects, to another cluster. */
  isMuted: () => boolean = () => false;
  private readonly subjectRoot: string;
  /** Names of the buckets that announce their changes. */
  private announcingBucketNames: ReadonlyMap<BucketId, string> = new Map();
  /**
   * The last term in which each local replica led. Entries of that term may be applied after the leadership has ended.
   */
  private readonly lastLedTerms = new WeakMap<RaftGroup, number>();
  private deniedUntilMs = Number.NEGATIVE_INFINITY;

  constructor(private readonly deps: HostContext) {
    const { bus, localMap, options } = deps;
    this.subjectRoot = announcementRoot(options.subjectPrefix ?? 'kv');
    this.onMap(localMap.current);
    bus.onError((_lane, { code, fields }) => {
      if (code === 'DENIED' && isAnnouncement(fields.subject, this.subjectRoot)) this.onDenied();
    });
  }

  onMap({ buckets }: Pick<ClusterMap, 'buckets'>): void {
    const announcingBuckets = buckets.filter(({ announce, isRemoved }) => announce === true && !isRemoved);
    this.announcingBucketNames = new Map(announcingBuckets.map(({ id, name }) => [id, name]));
  }

  onRole(group: RaftGroup): void {
    if (group.leaderTerm > 0) this.lastLedTerms.set(group, group.leaderTerm);
  }

  onApplied(group: RaftGroup, appliedEntries: readonly AppliedEntry[]): void {
    if (this.announcingBucketNames.size === 0 || this.isMuted()) return;
    const { raft, shardId } = group;
    const term = raft.isLeader ? raft.currentTerm : this.lastLedTerms.get(group);
    // Terms never decrease along the log, so the entries of one term are contiguous.
    const firstIndex = appliedEntries.findIndex(({ entry }) => entry.term === term);
    if (firstIndex < 0) return;
    const nextTermEntry = appliedEntries.slice(firstIndex).find(({ entry }) => entry.term !== term);
    const lastRevision = nextTermEntry?.revisionBefore ?? Number.POSITIVE_INFINITY;
    const { revisionBefore } = appliedEntries[firstIndex] as AppliedEntry;
    const changes = this.deps.store.changedKeysSince(shardId, revisionBefore, this.announcingBucketNames);
    if (changes === undefined) this.counters.announcementsLost++;
    else
      for (const change of changes)
        if (change.revision <= lastRevision && change.orderedRevision !== 0) this.announce(change);
  }

  private onDenied(): void {
    const { clock, logger } = this.deps;
    const nowMs = clock.nowMs();
    if (nowMs < this.deniedUntilMs) return;
    this.deniedUntilMs = nowMs + deniedPauseMs;
    const hint = 'to grant the nodes this permission, run `kvctl init --secure DIR --refresh` and reload nats-server';
    logger.warn({}, `NATS refuses change announcements on ${this.subjectRoot}.>: ${hint}`);
  }

  private announce({ bucketId, kind, key, revision, orderedRevision = revision }: ChangedKey): void {
    const { bus, clock } = this.deps;
    if (clock.nowMs() < this.deniedUntilMs || !bus.isConnected('client')) {
      this.counters.announcementsLost++;
      return;
    }
    const name = this.announcingBucketNames.get(bucketId) as string;
    const { subject, payload } = announcementOf(
      this.subjectRoot,
      name,
      changeNames[kind],
      userKeyOf(key),
      orderedRevision,
    );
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
