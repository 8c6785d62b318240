/**
 * Serves the versions of the ordered buckets in the shards led here. A request without news waits for the next version.
 *
 * Invariants:
 * 1. Every request gets one response, unless this node stops.
 * 2. A reader is told that its history has diverged only by a leader that has confirmed its leadership since the request.
 * 3. A request that the node has no capacity for gets a response without a page. The sender retries after a pause.
 * 4. A value that no message can carry is left out (`lacksValue`).
 * 5. A former leader serves only the listings that it has pinned. Their versions are committed, and never change.
 */
import {
  type BucketId,
  type Clock,
  defaultWorkLimits,
  emptyBytes,
  isOrderedKey,
  type Logger,
  type ShardId,
  WorkQueue,
} from '../../../base/index.js';
import { ringHash } from '../../../protocol/ring/index.js';
import type { Bus } from '../../../protocol/transport/index.js';
import {
  type ChangesAnswer,
  type ChangesRequest,
  filterIn,
  hasNews,
  type VersionPage,
  type VersionQuery,
} from '../../../protocol/wire/index.js';
import { bytesOfVersion, type StateMachine, type VersionRead } from '../../../storage/state-machine/index.js';
import type { Group } from '../groups/group.js';
import type { RaftGroups } from '../groups/groups.js';

/** Each node has one long poll here for each ordered bucket that is watched through it. */
const maxWaitingRequests = 65_536;
const maxWaitMs = 10_000;
const maxPageBytes = 256 * 1024;
/** A bound for the size of a response without its versions, headers included. */
const pageOverheadBytes = 512;
/** A read that has not started by then would reach its sender too late. */
const readTimeoutMs = 500;
const sweepEveryMs = 1000;

type Done = (answer: ChangesAnswer) => void;

type Asked = {
  readonly shardId: ShardId;
  readonly query: VersionQuery;
  readonly read: VersionRead;
  readonly dueMs: number;
  readonly done: Done;
};

export type VersionServerParts = {
  readonly bus: Pick<Bus, 'maxPayloadBytes'>;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly groups: RaftGroups;
  readonly store: StateMachine;
  /** Undefined unless the replica leads the shard and hears from a quorum. */
  readonly ledGroup: (shardId: ShardId) => Group | undefined;
  /** Calls back with whether the leadership is confirmed and everything committed before is applied. */
  readonly confirm: (shardId: ShardId, done: (isLed: boolean) => void) => void;
  readonly onRefused: () => void;
};

export class VersionServer {
  private readonly waiting = new Map<ShardId, Set<Asked>>();
  private waitingCount = 0;
  private readonly reads: WorkQueue;
  private sweptMs = 0;

  constructor(private readonly parts: VersionServerParts) {
    this.reads = new WorkQueue(parts.clock, 'reads of versions', { ...defaultWorkLimits, maxRunning: 4 });
  }

  /** `capacity` is the size that a response may have. */
  ask(request: ChangesRequest, query: VersionQuery, capacity: number, done: Done): void {
    const { prefix = emptyBytes, isExact = false, waitMs } = request;
    const { after, retainedUpTo, isNewestOnly, withoutValues, maxCount, pin = '' } = query;
    const read = {
      after,
      retainedUpTo,
      isNewestOnly,
      withoutValues,
      maxCount,
      pin,
      prefix,
      isExact,
      filter: filterIn(request),
      bucketId: request.bucketId as BucketId,
      maxBytes: Math.min(capacity, maxPageBytes),
    };
    const dueMs = this.parts.clock.nowMs() + Math.min(waitMs, maxWaitMs);
    const asked = { shardId: request.shards[0] as ShardId, query, read, dueMs, done };
    if (!isOrderedKey(prefix) || this.groupOf(asked) === undefined) this.redirect(asked);
    else if ((!request.isFresh || this.parts.store.versions.hasPin(pin)) && this.isProven(asked)) this.serve(asked);
    else this.parts.confirm(asked.shardId, (isLed) => (isLed ? this.serve(asked) : this.redirect(asked)));
  }

  /** Undefined unless the bucket is led or pinned here. The sender learns of its removal from the cluster map. */
  private groupOf({ shardId, read }: Asked): Group | undefined {
    const { store, groups, ledGroup } = this.parts;
    const arc = store.places.arcOf(shardId);
    const position = ringHash(read.prefix);
    const isHere = arc !== undefined && position >= arc.start && position < arc.end;
    if (!isHere || store.isDropped(read.bucketId)) return undefined;
    const group = groups.get(shardId);
    return group?.isReadable === true && store.versions.hasPin(read.pin) ? group : ledGroup(shardId);
  }

  private isProven({ shardId, query, read }: Asked): boolean {
    const { store } = this.parts;
    return (
      query.after <= store.versions.headOf(shardId, read.bucketId).revision &&
      query.shardRevision <= store.revisionOf(shardId) &&
      (query.failoverNumber === 0 ||
        store.places.failoverLogOf(shardId).numberAt(query.shardRevision) === query.failoverNumber)
    );
  }

  private redirect({ shardId, done }: Asked): void {
    done({ shards: [], notLed: [shardId], leaders: [this.parts.groups.get(shardId)?.leaderNode ?? ''] });
  }

  private refuse({ done }: Asked): void {
    this.parts.onRefused();
    done({ shards: [], notLed: [], leaders: [] });
  }

  private serve(asked: Asked): void {
    const { store, clock } = this.parts;
    const { shardId, read, dueMs } = asked;
    if (this.groupOf(asked) === undefined) {
      this.redirect(asked);
      return;
    }
    const isDiverged = !this.isProven(asked);
    const found = store.versions.readNow(shardId, isDiverged ? { ...read, maxCount: 0 } : read);
    if (found === undefined) {
      this.reads.add({
        deadlineMs: clock.nowMs() + readTimeoutMs,
        run: (turn) => void this.readStored(asked).finally(() => turn.end()),
        refuse: () => this.refuse(asked),
      });
    } else if (isDiverged || hasNews(found.head, asked.query) || dueMs <= clock.nowMs())
      this.respond(asked, { ...this.startOf(asked), ...found, isDiverged });
    else if (this.waitingCount >= maxWaitingRequests) this.refuse(asked);
    else {
      this.waiting.set(shardId, (this.waiting.get(shardId) ?? new Set<Asked>()).add(asked));
      this.waitingCount++;
    }
  }

  private async readStored(asked: Asked): Promise<void> {
    const { store, logger } = this.parts;
    const { shardId, read } = asked;
    const group = this.groupOf(asked);
    if (group === undefined) {
      this.redirect(asked);
      return;
    }
    const [{ installations }, start] = [group, this.startOf(asked)];
    const found = await store.versions.read(shardId, read).catch((error: unknown) => {
      logger.warn(
        { shardId, error: String(error) },
        'could not read the versions of an ordered bucket: check the disk if this recurs',
      );
    });
    if (found && this.groupOf(asked) === group && group.installations === installations)
      this.respond(asked, { ...start, ...found, isDiverged: false });
    else this.redirect(asked);
  }

  private startOf({ shardId, read }: Asked): Pick<VersionPage, 'shardRevision' | 'failoverNumber' | 'firstHead'> {
    const { store } = this.parts;
    const shardRevision = store.revisionOf(shardId);
    const failoverNumber = store.places.failoverLogOf(shardId).numberAt(shardRevision) ?? 0;
    return { shardRevision, failoverNumber, firstHead: store.versions.headOf(shardId, read.bucketId).revision };
  }

  private respond({ done }: Asked, found: Omit<VersionPage, 'wallMs'>): void {
    const page = { ...found, wallMs: Math.floor(this.parts.clock.wallMs()) };
    // Only the first version can exceed the size of a page, and it is then the only one.
    const [first] = page.versions;
    if (first !== undefined && bytesOfVersion(first) + pageOverheadBytes > this.parts.bus.maxPayloadBytes)
      page.versions = [{ ...first, value: emptyBytes }];
    done({ shards: [], notLed: [], leaders: [], versions: page });
  }

  private resume(shardId: ShardId, isDue: (asked: Asked) => boolean): void {
    const waiting = this.waiting.get(shardId);
    if (waiting === undefined) return;
    const due = [...waiting].filter(isDue);
    for (const asked of due) waiting.delete(asked);
    if (waiting.size === 0) this.waiting.delete(shardId);
    this.waitingCount -= due.length;
    for (const asked of due) this.serve(asked);
  }

  onApplied(shardId: ShardId): void {
    if (this.waitingCount === 0) return;
    const { versions } = this.parts.store;
    this.resume(shardId, ({ read, query }) => hasNews(versions.headOf(shardId, read.bucketId), query));
  }

  /** Answers the requests whose wait time has ended or whose bucket is no longer led here. Called periodically. */
  check(nowMs: number): void {
    for (const shardId of [...this.waiting.keys()])
      this.resume(shardId, (asked) => asked.dueMs <= nowMs || this.groupOf(asked) === undefined);
    if (Math.abs(nowMs - this.sweptMs) < sweepEveryMs) return;
    this.sweptMs = nowMs;
    this.parts.store.versions.sweep(nowMs);
  }
}
