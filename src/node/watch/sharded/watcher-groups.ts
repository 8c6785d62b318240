/**
 * The caught-up watchers of a sharded bucket. They are grouped by their selection, and no position is stored for them,
 * because it is that of the feed. A group takes its changes straight from the feed, as one page for all its requests. Only
 * a group that needs more than that leaves, and catches up like a new request (`watch-request.ts`).
 *
 * Invariants:
 * 1. A waiting request is woken by the next matching change, or times out.
 * 2. No request joins a group that has been woken, because it may already have the changes that the group has yet to be
 *    sent.
 */
import { append, type BucketId, type Clock, type RingraftError } from '../../../base/index.js';
import { minLargeResponseBytes } from '../../../protocol/transport/index.js';
import { changeNames, isHiddenLockChange, KeyChange, lockPrefixOf } from '../../../protocol/wire/index.js';
import type { ChangeRingEntry } from '../../../storage/state-machine/index.js';
import type { LeaderResolver } from '../leader-resolver.js';
import type { PageServer } from '../page-server.js';
import type { KeySelection } from '../prefix-index.js';
import type { PageFormat, WatchResponseEvent } from '../response-format.js';
import { encodeTokenWithin, type TokenIdentity } from '../resume-token.js';
import { Waiters } from '../waiters.js';
import { deadlineOf, earliestDeadlineOf, type WatchWaiter } from '../watch-source.js';
import { type BucketFeed, failoverNumberOf, type ShardFeed } from './bucket-feed.js';

/** A group with more changes catches up, under read admission, because its page might have to queue in the node. */
const maxDirectPageBytes = minLargeResponseBytes / 2;
/** The size of an event apart from its key and value. */
const eventOverheadBytes = 40;

/** The position of a woken group in each shard that woke it. In the other shards it is at the feed's revision. */
export type WakePositions = ReadonlyMap<ShardFeed, number>;

const noWakePositions: WakePositions = new Map();

export class WatcherGroup {
  private readonly prefix: string;
  readonly isExact: boolean;
  readonly filter: KeySelection['filter'];

  /** `selectionNumber` is the `selectionHashOf` the selection. */
  constructor(
    { prefix, isExact, filter }: KeySelection,
    readonly selectionNumber: number,
    readonly pageFormat: PageFormat,
    public waiters: WatchWaiter[],
  ) {
    // Stored as a string, because a slice of a Buffer would retain the whole Buffer.
    this.prefix = prefix.toString('latin1');
    this.isExact = isExact;
    this.filter = filter;
  }

  get selection(): KeySelection {
    return { prefix: Buffer.from(this.prefix, 'latin1'), isExact: this.isExact, filter: this.filter };
  }

  get deadlineMs(): number {
    return earliestDeadlineOf(this.waiters);
  }

  withWaiters(waiters: WatchWaiter[]): WatcherGroup {
    return new WatcherGroup(this.selection, this.selectionNumber, this.pageFormat, waiters);
  }
}

/** What has happened to a woken group. */
type Wake = {
  readonly positions: Map<ShardFeed, number>;
  /** All changes of its keys after `positions`. Undefined if the group has to catch up. */
  changes: ChangeRingEntry[] | undefined;
  bytes: number;
};

export type WatcherGroupsDeps = {
  readonly clock: Clock;
  readonly bucketId: BucketId;
  readonly feed: BucketFeed;
  readonly leaders: LeaderResolver;
  readonly pageServer: PageServer;
  readonly tokenIdentity: () => TokenIdentity | undefined;
  /** Serves a group that has left, because it has timed out or the feed alone cannot serve it. */
  readonly catchUp: (group: WatcherGroup, wakePositions: WakePositions) => void;
  /** Called after woken groups have been served. */
  readonly onServed: () => void;
};

export class WatcherGroups {
  private readonly groups: Waiters<WatcherGroup>;
  private readonly wakes = new Map<WatcherGroup, Wake>();

  constructor(private readonly deps: WatcherGroupsDeps) {
    this.groups = new Waiters(deps.clock, (group, nowMs) => this.releaseTimedOut(group, nowMs));
  }

  /** The number of waiting requests. */
  get size(): number {
    let size = 0;
    for (const { waiters } of this.groups.all) size += waiters.length;
    return size;
  }

  get isEmpty(): boolean {
    return this.groups.all.size === 0;
  }

  /** Makes the group's requests wait. They must all be caught up with the feed. */
  add(group: WatcherGroup): void {
    const { selection, pageFormat, filter, waiters } = group;
    const equalGroup = [...this.groups.withSelection(selection)].find(
      (other) => other.pageFormat === pageFormat && other.filter?.text === filter?.text && !this.wakes.has(other),
    );
    if (equalGroup === undefined) this.groups.add(group.withWaiters([...waiters]));
    else append(equalGroup.waiters, waiters);
    for (const { responseSink } of waiters) responseSink.onCancel = this.checkDeadlinesSoon;
    this.groups.checkDeadlinesAt(group.deadlineMs);
  }

  private readonly checkDeadlinesSoon = (): void => this.groups.checkDeadlinesAt(0);

  private releaseTimedOut(group: WatcherGroup, nowMs: number): void {
    if (this.wakes.has(group)) return;
    const { waiters } = group;
    group.waiters = waiters.filter((waiter) => deadlineOf(waiter) > nowMs);
    if (group.waiters.length === 0) this.groups.remove(group);
    this.deps.catchUp(group.withWaiters(waiters.filter((waiter) => deadlineOf(waiter) <= nowMs)), noWakePositions);
  }

  onChange(shard: ShardFeed, change: ChangeRingEntry): void {
    const mayBeHidden = lockPrefixOf(change.key) !== undefined;
    for (const group of this.groups.matching(change.key)) {
      if (mayBeHidden && isHiddenLockChange(group.selection.prefix, change)) continue;
      const wake = this.wake(group);
      if (!wake.positions.has(shard)) wake.positions.set(shard, change.revision - 1);
      wake.bytes += eventBytesOf(change);
      if (wake.bytes > maxDirectPageBytes || lacksValue(change)) wake.changes = undefined;
      wake.changes?.push(change);
    }
  }

  /** Makes all groups catch up. Those for keys of other shards go back to waiting. */
  onGap(shard: ShardFeed, knownRevision: number): void {
    for (const group of this.groups.all) {
      const wake = this.wake(group);
      if (!wake.positions.has(shard)) wake.positions.set(shard, knownRevision);
      wake.changes = undefined;
    }
  }

  /** The group is served in a microtask, so that one page has the changes of all responses that arrived together. */
  private wake(group: WatcherGroup): Wake {
    let wake = this.wakes.get(group);
    if (wake === undefined) {
      if (this.wakes.size === 0) void Promise.resolve().then(this.serveWokenGroups);
      wake = { positions: new Map(), changes: [], bytes: 0 };
      this.wakes.set(group, wake);
    }
    return wake;
  }

  private readonly serveWokenGroups = (): void => {
    for (const [group, wake] of this.wakes) {
      const remainingWaiters = this.sendChanges(group, wake);
      this.wakes.delete(group);
      if (remainingWaiters === undefined || remainingWaiters.length === 0) this.groups.remove(group);
      if (remainingWaiters === undefined) this.deps.catchUp(group, wake.positions);
      else group.waiters = remainingWaiters;
    }
    this.deps.onServed();
  };

  /** Sends the group one caught-up page. Returns the requests that stay open, or undefined if no such page is possible. */
  private sendChanges(group: WatcherGroup, { positions, changes }: Wake): WatchWaiter[] | undefined {
    const { clock, feed, leaders, pageServer } = this.deps;
    const shards = group.isExact ? [...positions.keys()] : feed.shards;
    const nowMs = clock.nowMs();
    if (changes === undefined || !shards.every((shard) => feed.isInContact(shard, nowMs))) return undefined;
    let remainingWaiters: WatchWaiter[] = [];
    const isSent = pageServer.sendFromMemory(group, (events) => {
      for (const change of newestOfEachKey(changes)) if (!events.add(eventOf(change))) return undefined;
      return {
        result: { since: this.tokenAtFeed(group, shards), isCaughtUp: true, isReset: false },
        follow: (waiters) => {
          remainingWaiters = waiters;
        },
        leader: () => leaders.commonLeaderOf(shards.map(({ shardId }) => shardId)),
      };
    });
    return isSent ? remainingWaiters : undefined;
  }

  private tokenAtFeed({ selectionNumber, pageFormat }: WatcherGroup, shards: readonly ShardFeed[]): string {
    const identity = pageFormat.hasLineage === true ? this.deps.tokenIdentity() : undefined;
    const position = {
      bucketId: this.deps.bucketId,
      selection: selectionNumber,
      since: shards.map(({ revision }) => revision),
      ahead: undefined,
      backfillProgress: undefined,
      isCaughtUpSent: true,
      identity,
      failoverNumbers: identity && shards.map(failoverNumberOf),
    };
    return encodeTokenWithin(position, pageFormat.maxTokenLength);
  }

  /** Ends all waiting requests: with the error if one is given, otherwise as if they had timed out. */
  end(reason: RingraftError | undefined): void {
    for (const group of this.groups.all) {
      if (reason === undefined) this.wake(group).changes = undefined;
      else {
        this.groups.remove(group);
        this.wakes.delete(group);
        for (const { responseSink } of group.waiters) responseSink.fail(reason);
      }
    }
  }
}

/** Whether the change is a put whose value was too large to be kept with it. */
export const lacksValue = ({ kind, value }: ChangeRingEntry): boolean => kind === KeyChange.Put && value === undefined;

export const eventBytesOf = ({ key, value }: ChangeRingEntry): number =>
  eventOverheadBytes + key.length + (value?.length ?? 0);

/** Keeps the order of the changes that remain. */
export function newestOfEachKey(changes: readonly ChangeRingEntry[]): Iterable<ChangeRingEntry> {
  if (changes.length <= 1) return changes;
  const newestByKey = new Map<string, ChangeRingEntry>();
  for (const change of changes) {
    const keyText = change.key.toString('latin1');
    newestByKey.delete(keyText);
    newestByKey.set(keyText, change);
  }
  return newestByKey.values();
}

export function eventOf({ kind, key, value, revision, expiresAtMs, isLeased }: ChangeRingEntry): WatchResponseEvent {
  const op = changeNames[kind];
  const isPut = kind === KeyChange.Put;
  const event = isPut && value ? { op, key, value, revision, expiresAtMs } : { op, key, revision, expiresAtMs };
  return isPut && isLeased ? { ...event, isLeased } : event;
}
