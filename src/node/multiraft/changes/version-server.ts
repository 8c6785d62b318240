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
  defaultWorkLimits,
  emptyBytes,
  fileErrorAdvice,
  isOrderedKey,
  type Runtime,
  type ShardId,
  WorkQueue,
} from '../../../base/index.js';
import { ringHash } from '../../../protocol/ring/index.js';
import type { Bus } from '../../../protocol/transport/index.js';
import {
  type ChangeFeedRequest,
  type ChangeFeedResponse,
  hasUpdates,
  parseFilterField,
  type VersionPage,
  type VersionQuery,
} from '../../../protocol/wire/index.js';
import { bytesOfVersion, type StateMachine, type VersionReadQuery } from '../../../storage/state-machine/index.js';
import type { RaftGroup } from '../groups/group.js';
import type { RaftGroups } from '../groups/groups.js';

/** Each node has one long poll here for each ordered bucket that is watched through it. */
const maxWaitingRequests = 65_536;
const maxWaitMs = 10_000;
const maxPageBytes = 256 * 1024;
/** A bound for the size of a response without its versions, headers included. */
const pageOverheadBytes = 512;
/** A read that has not started by then would reach its sender too late. */
const readTimeoutMs = 500;
const sweepIntervalMs = 1000;

type RespondWithChanges = (response: ChangeFeedResponse) => void;

type VersionPoll = {
  readonly shardId: ShardId;
  readonly query: VersionQuery;
  readonly read: VersionReadQuery;
  readonly dueMs: number;
  readonly respond: RespondWithChanges;
};

export type VersionServerDeps = Pick<Runtime, 'clock' | 'logger'> & {
  readonly bus: Pick<Bus, 'maxPayloadBytes'>;
  readonly groups: RaftGroups;
  readonly store: StateMachine;
  /** Undefined unless the replica leads the shard and hears from a quorum. */
  readonly ledGroup: (shardId: ShardId) => RaftGroup | undefined;
  /** Calls back with whether the leadership is confirmed and everything committed before is applied. */
  readonly confirmLeadership: (shardId: ShardId, onConfirmed: (isLed: boolean) => void) => void;
  readonly onRefused: () => void;
};

export class VersionServer {
  private readonly waitingPolls = new Map<ShardId, Set<VersionPoll>>();
  private waitingCount = 0;
  private readonly readQueue: WorkQueue;
  private lastSweepMs = 0;

  constructor(private readonly deps: VersionServerDeps) {
    this.readQueue = new WorkQueue(deps.clock, 'reads of versions', { ...defaultWorkLimits, maxRunning: 4 });
  }

  /** `capacityBytes` is the size that a response may have. */
  handleRequest(
    request: ChangeFeedRequest,
    query: VersionQuery,
    capacityBytes: number,
    respond: RespondWithChanges,
  ): void {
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
      filter: parseFilterField(request),
      bucketId: request.bucketId as BucketId,
      maxBytes: Math.min(capacityBytes, maxPageBytes),
    };
    const dueMs = this.deps.clock.nowMs() + Math.min(waitMs, maxWaitMs);
    const poll = { shardId: request.shards[0] as ShardId, query, read, dueMs, respond };
    if (!isOrderedKey(prefix) || this.servingGroupOf(poll) === undefined) this.redirect(poll);
    else if ((!request.isFresh || this.deps.store.versionReader.hasPin(pin)) && this.isPositionInHistory(poll))
      this.serve(poll);
    else this.deps.confirmLeadership(poll.shardId, (isLed) => (isLed ? this.serve(poll) : this.redirect(poll)));
  }

  /** Undefined unless the bucket is led or pinned here. The sender learns of its removal from the cluster map. */
  private servingGroupOf({ shardId, read }: VersionPoll): RaftGroup | undefined {
    const { store, groups, ledGroup } = this.deps;
    const arc = store.arcOf(shardId);
    const position = ringHash(read.prefix);
    const isInShard = arc !== undefined && position >= arc.start && position < arc.end;
    if (!isInShard || store.isDropped(read.bucketId)) return undefined;
    const group = groups.get(shardId);
    return group?.isReadable === true && store.versionReader.hasPin(read.pin) ? group : ledGroup(shardId);
  }

  private isPositionInHistory({ shardId, query, read }: VersionPoll): boolean {
    const { store } = this.deps;
    return (
      query.after <= store.versionReader.headOf(shardId, read.bucketId).revision &&
      query.shardRevision <= store.revisionOf(shardId) &&
      (query.failoverNumber === 0 ||
        store.failoverLogOf(shardId).failoverNumberAt(query.shardRevision) === query.failoverNumber)
    );
  }

  private redirect({ shardId, respond }: VersionPoll): void {
    respond({ shards: [], notLed: [shardId], leaders: [this.deps.groups.get(shardId)?.leaderNode ?? ''] });
  }

  private refuse({ respond }: VersionPoll): void {
    this.deps.onRefused();
    respond({ shards: [], notLed: [], leaders: [] });
  }

  private serve(poll: VersionPoll): void {
    const { store, clock } = this.deps;
    const { shardId, read, dueMs } = poll;
    if (this.servingGroupOf(poll) === undefined) {
      this.redirect(poll);
      return;
    }
    const isDiverged = !this.isPositionInHistory(poll);
    const readResult = store.versionReader.readFromMemory(shardId, isDiverged ? { ...read, maxCount: 0 } : read);
    if (readResult === undefined) {
      this.readQueue.add({
        deadlineMs: clock.nowMs() + readTimeoutMs,
        run: (turn) => void this.readStored(poll).finally(() => turn.end()),
        refuse: () => this.refuse(poll),
      });
    } else if (isDiverged || hasUpdates(readResult.head, poll.query) || dueMs <= clock.nowMs())
      this.respond(poll, { ...this.pageHeaderOf(poll), ...readResult, isDiverged });
    else if (this.waitingCount >= maxWaitingRequests) this.refuse(poll);
    else {
      this.waitingPolls.set(shardId, (this.waitingPolls.get(shardId) ?? new Set<VersionPoll>()).add(poll));
      this.waitingCount++;
    }
  }

  private async readStored(poll: VersionPoll): Promise<void> {
    const { store, logger } = this.deps;
    const { shardId, read } = poll;
    const group = this.servingGroupOf(poll);
    if (group === undefined) {
      this.redirect(poll);
      return;
    }
    const [{ installCount }, pageStart] = [group, this.pageHeaderOf(poll)];
    const readResult = await store.versionReader.readVersions(shardId, read).catch((error: unknown) => {
      logger.warn(
        { shardId, error: String(error) },
        `could not read the versions of an ordered bucket: ${fileErrorAdvice(error, 'check the disk if this recurs')}`,
      );
    });
    if (readResult && this.servingGroupOf(poll) === group && group.installCount === installCount)
      this.respond(poll, { ...pageStart, ...readResult, isDiverged: false });
    else this.redirect(poll);
  }

  private pageHeaderOf({
    shardId,
    read,
  }: VersionPoll): Pick<VersionPage, 'shardRevision' | 'failoverNumber' | 'firstHead'> {
    const { store } = this.deps;
    const shardRevision = store.revisionOf(shardId);
    const failoverNumber = store.failoverLogOf(shardId).failoverNumberAt(shardRevision) ?? 0;
    return { shardRevision, failoverNumber, firstHead: store.versionReader.headOf(shardId, read.bucketId).revision };
  }

  private respond({ respond }: VersionPoll, readResult: Omit<VersionPage, 'wallMs'>): void {
    const page = { ...readResult, wallMs: Math.floor(this.deps.clock.wallMs()) };
    // Only the first version can exceed the size of a page, and it is then the only one.
    const [firstVersion] = page.versions;
    if (firstVersion !== undefined && bytesOfVersion(firstVersion) + pageOverheadBytes > this.deps.bus.maxPayloadBytes)
      page.versions = [{ ...firstVersion, value: emptyBytes }];
    respond({ shards: [], notLed: [], leaders: [], versions: page });
  }

  private resumePolls(shardId: ShardId, isDue: (poll: VersionPoll) => boolean): void {
    const waitingPolls = this.waitingPolls.get(shardId);
    if (waitingPolls === undefined) return;
    const duePolls = [...waitingPolls].filter(isDue);
    for (const poll of duePolls) waitingPolls.delete(poll);
    if (waitingPolls.size === 0) this.waitingPolls.delete(shardId);
    this.waitingCount -= duePolls.length;
    for (const poll of duePolls) this.serve(poll);
  }

  onApplied(shardId: ShardId): void {
    if (this.waitingCount === 0) return;
    const { versionReader } = this.deps.store;
    this.resumePolls(shardId, ({ read, query }) => hasUpdates(versionReader.headOf(shardId, read.bucketId), query));
  }

  /** Answers the requests whose wait time has ended or whose bucket is no longer led here. Called periodically. */
  onTick(nowMs: number): void {
    for (const shardId of [...this.waitingPolls.keys()])
      this.resumePolls(shardId, (poll) => poll.dueMs <= nowMs || this.servingGroupOf(poll) === undefined);
    if (Math.abs(nowMs - this.lastSweepMs) < sweepIntervalMs) return;
    this.lastSweepMs = nowMs;
    this.deps.store.versionReader.sweep(nowMs);
  }
}
