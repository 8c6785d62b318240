/**
 * This node's parts of the snapshots that scans read (docs/internals/protocol.md, "Snapshot scans"). A part has the
 * shards that the node led at the snapshot's moment.
 *
 * Invariants:
 * 1. A part is readable only if its shards applied nothing between its capture and `resume`, and a quorum confirmed
 *    their leader after that. The client sends `resume` once all shards are captured, so at that moment every part
 *    equals the committed state.
 * 2. A part serves only the bucket and the id that it was taken for. It is never taken again: a reader that comes too
 *    late gets SNAPSHOT_LOST.
 * 3. Parts pin memory and disk space, so their number and age are bounded, and a full disk ends them.
 */
import { assertNever, type BucketId, pause, RingraftError, type ShardId } from '../../../base/index.js';
import {
  type CapturedShards,
  type LedShard,
  nodesOfSnapshot,
  randomPartOf,
  type ScanSnapshotAnswer,
  type ScanSnapshotRequest,
} from '../../../protocol/wire/index.js';
import type { Arc, BucketView } from '../../../storage/state-machine/index.js';
import type { HostContext } from '../context.js';
import type { RaftGroup } from '../groups/group.js';
import type { ReadBarrier } from '../operations/reads/read-barrier.js';
import { type ScanPause, ScanWritePauses } from './scan-pauses.js';
import { leadsDataShard } from './write-barrier.js';

export const maxSnapshots = 16;
/** Less than `maxSnapshots`, so that one application cannot use up the snapshots of all others. */
export const maxSnapshotsPerBucket = 4;
export const maxSnapshotIdleMs = 60_000;
export const maxSnapshotAgeMs = 30 * 60_000;
/** The time from `prepare` to `resume`. */
const maxCaptureMs = 5000;
const drainCheckMs = 1;

export type ScanSnapshotsDeps = HostContext & {
  readonly readBarrier: Pick<ReadBarrier, 'confirm'>;
};

/** What a page is read from. `share` is the fraction of this node's keys that the view has. */
export type OpenSnapshot = { readonly view: BucketView; readonly atMs: number; readonly share: number };

type LedGroup = { readonly group: RaftGroup; readonly term: number };

type SnapshotPart = {
  readonly randomId: string;
  readonly bucketId: BucketId;
  readonly startedMs: number;
  lastUsedMs: number;
  /** The responses are kept, because a request may arrive twice. */
  holdState?: {
    readonly ledGroups: readonly LedGroup[];
    readonly pause: ScanPause;
    readonly captured: Promise<CapturedShards>;
  };
  resumeDone?: Promise<void>;
  view?: BucketView;
  open?: OpenSnapshot & { readonly id: string };
  isFinished: boolean;
};

type StepRequest<Name> = Extract<ScanSnapshotRequest, { readonly step: Name }>;

const interruptedError = (): RingraftError =>
  new RingraftError('BUSY', 'could not pause the writes of all shards long enough to take a read snapshot; retry');

export class ScanSnapshots {
  private readonly partsByRandomId = new Map<string, SnapshotPart>();
  private readonly pauses: ScanWritePauses;
  private readonly counts = { scanSnapshotsTaken: 0, scanSnapshotsRefused: 0, scanSnapshotsExpired: 0 };
  private isStarted = false;

  constructor(private readonly deps: ScanSnapshotsDeps) {
    this.pauses = new ScanWritePauses(deps.clock, deps.groups);
  }

  get counters(): Readonly<Record<string, number>> {
    return { scanSnapshots: this.partsByRandomId.size, ...this.counts, ...this.pauses.counters };
  }

  start(): void {
    this.isStarted = true;
  }

  stop(): void {
    this.isStarted = false;
    for (const part of this.partsByRandomId.values()) this.release(part);
  }

  onTick(nowMs: number): void {
    for (const part of this.partsByRandomId.values()) {
      const { open, startedMs, lastUsedMs, isFinished } = part;
      const isTooOld = nowMs - startedMs > (open === undefined ? maxCaptureMs : maxSnapshotAgeMs);
      if (!isTooOld && nowMs - lastUsedMs <= maxSnapshotIdleMs && this.deps.diskSpace?.isFull !== true) continue;
      if (open !== undefined && !isFinished) this.counts.scanSnapshotsExpired++;
      this.release(part);
    }
  }

  /** Returns the snapshot for a page, and restarts its idle timeout. Throws SNAPSHOT_LOST. */
  acquire(id: string, bucketId: BucketId): OpenSnapshot {
    const part = this.findPart(id, bucketId);
    if (part?.open?.id !== id) {
      const limitsText = `it was idle for ${maxSnapshotIdleMs / 1000} s or is ${maxSnapshotAgeMs / 60_000} minutes old`;
      const reason = `it was released, ${limitsText}, the node has restarted or its disk is full, or it belongs to another bucket`;
      throw new RingraftError(
        'SNAPSHOT_LOST',
        `node ${this.deps.options.nodeId} does not have the read snapshot: ${reason}; start the scan again`,
      );
    }
    part.lastUsedMs = this.deps.clock.nowMs();
    return part.open;
  }

  private findPart(id: string, bucketId: number): SnapshotPart | undefined {
    const part = this.partsByRandomId.get(randomPartOf(id));
    return part?.bucketId === bucketId ? part : undefined;
  }

  async respond(request: ScanSnapshotRequest): Promise<ScanSnapshotAnswer> {
    const { snapshot, bucket } = request;
    const part = this.findPart(snapshot, bucket);
    switch (request.step) {
      case 'prepare':
        return { led: await this.prepare(request) };
      case 'hold':
        if (part === undefined) throw interruptedError();
        part.holdState ??= this.hold(part, request);
        return { captured: await part.holdState.captured };
      case 'resume':
        if (part === undefined) throw interruptedError();
        part.resumeDone ??= this.resume(part, request);
        await part.resumeDone;
        break;
      case 'renew':
        this.acquire(snapshot, bucket as BucketId);
        break;
      case 'finish':
        if (part?.open?.id === snapshot) part.isFinished = true;
        break;
      case 'release':
        if (part !== undefined) this.release(part);
        break;
      default:
        return assertNever(request, 'step of a snapshot');
    }
    return { done: true };
  }

  private async prepare({ snapshot, bucket, mapEpoch = 0 }: StepRequest<'prepare'>): Promise<readonly LedShard[]> {
    const { localMap, groups, store, clock } = this.deps;
    const bucketId = bucket as BucketId;
    if (!this.isStarted)
      throw new RingraftError('BUSY', 'this node cannot take read snapshots yet: it is still starting');
    if (localMap.bucket(bucketId) === undefined) {
      const { code, message } = localMap.missingBucketError(bucketId, mapEpoch);
      throw new RingraftError(code, message);
    }
    const ledGroups = [...groups].filter((group) => this.canServe(group));
    if (ledGroups.length === 0) return [];
    const randomId = randomPartOf(snapshot);
    if (!this.partsByRandomId.has(randomId)) {
      this.enforceSnapshotLimits(bucketId);
      this.pauses.checkPauseBudget();
      const nowMs = clock.nowMs();
      this.partsByRandomId.set(randomId, {
        randomId,
        bucketId,
        startedMs: nowMs,
        lastUsedMs: nowMs,
        isFinished: false,
      });
    }
    const shards = ledGroups.map((group) => this.describeLedShard(group));
    // Whatever is flushed now need not be flushed during the pause.
    await store.bucketViews.flush(ledGroups.map(({ shardId }) => shardId));
    return shards;
  }

  /** A damaged key index may hide keys, which a scan accepts only from a shard's last replica. */
  private canServe(group: RaftGroup): boolean {
    const mayHideKeys =
      this.deps.store.damagedShards.indexDamage !== undefined && group.raft.configuration.voters.length > 1;
    return leadsDataShard(this.deps.groups, group) && group.isReadable && !mayHideKeys;
  }

  private describeLedShard({ shardId, raft }: RaftGroup): LedShard {
    const { start, end } = this.deps.store.arcOf(shardId) as Arc;
    return { shardId, term: raft.currentTerm, arcStart: start, arcEnd: end };
  }

  /** Releases a finished snapshot if its place is needed. Throws at a limit. */
  private enforceSnapshotLimits(bucketId: BucketId): void {
    const { diskSpace, options } = this.deps;
    const refuse = (code: 'BUSY' | 'DISK_FULL', message: string): never => {
      this.counts.scanSnapshotsRefused++;
      throw new RingraftError(code, message);
    };
    if (diskSpace?.isFull === true)
      refuse(
        'DISK_FULL',
        `the disk of node ${options.nodeId} is too full for a read snapshot; free disk space, or scan without a snapshot`,
      );
    const enforceLimit = (countsTowardLimit: (part: SnapshotPart) => boolean, max: number, owner: string): void => {
      const countedParts = [...this.partsByRandomId.values()].filter(countsTowardLimit);
      if (countedParts.length < max) return;
      const finishedPart = countedParts.find(({ isFinished }) => isFinished);
      if (finishedPart !== undefined) this.release(finishedPart);
      else
        refuse(
          'BUSY',
          `${owner} has reached the limit of ${max} open read snapshots; retry when one of their scans has ended`,
        );
    };
    enforceLimit((part) => part.bucketId === bucketId, maxSnapshotsPerBucket, 'the bucket');
    enforceLimit(() => true, maxSnapshots, `node ${options.nodeId}`);
  }

  private isStillLeader({ group, term }: LedGroup): boolean {
    return this.canServe(group) && group.raft.currentTerm === term;
  }

  private hold(part: SnapshotPart, { shards = [] }: StepRequest<'hold'>): NonNullable<SnapshotPart['holdState']> {
    const ledGroups = shards.map(({ shardId, term }) => {
      const group = this.deps.groups.get(shardId as ShardId);
      if (group !== undefined && this.isStillLeader({ group, term })) return { group, term };
      throw new RingraftError('BUSY', `the leader of shard ${shardId} has changed; retry`);
    });
    const scanPause = this.pauses.begin(ledGroups.map(({ group }) => group));
    return { ledGroups, pause: scanPause, captured: this.capture(part, ledGroups, scanPause) };
  }

  private async capture(
    part: SnapshotPart,
    ledGroups: readonly LedGroup[],
    scanPause: ScanPause,
  ): Promise<CapturedShards> {
    const { clock, store } = this.deps;
    const shardIds = ledGroups.map(({ group }) => group.shardId);
    const checkStillPaused = (): void => {
      if (scanPause.isIntact() && ledGroups.every((ledGroup) => this.isStillLeader(ledGroup))) return;
      this.release(part);
      throw interruptedError();
    };
    while (ledGroups.some(({ group: { raft } }) => raft.appliedIndex < raft.lastIndex)) {
      await pause(clock, drainCheckMs);
      checkStillPaused();
    }
    await store.bucketViews.flush(shardIds);
    checkStillPaused();
    part.view = store.bucketViews.open(part.bucketId, shardIds);
    const decisions = shardIds.flatMap((shardId) => [...store.transactionsIn(shardId).decisions]);
    return {
      shards: ledGroups.map(({ group }) => this.describeLedShard(group)),
      atMs: Math.floor(clock.wallMs()),
      locking: part.view.lockingAttempts,
      decided: decisions.map(({ attempt, branch }) => [attempt.toString('base64'), branch]),
    };
  }

  private async resume(
    part: SnapshotPart,
    { snapshot: id, atMs = this.deps.clock.wallMs(), decided = [] }: StepRequest<'resume'>,
  ): Promise<void> {
    const { readBarrier, groups, options } = this.deps;
    const { holdState, view } = part;
    const wasHeld = holdState?.pause.isIntact() === true;
    holdState?.pause.end();
    // A deposed leader may not know that another one has accepted writes.
    const confirmLeadership = ({ group, term }: LedGroup): Promise<boolean> =>
      new Promise((resolve) =>
        readBarrier.confirm(group, 'leadership', (index) =>
          resolve(index !== undefined && group.raft.currentTerm === term),
        ),
      );
    if (
      !wasHeld ||
      view === undefined ||
      (await Promise.all(holdState.ledGroups.map(confirmLeadership))).includes(false)
    ) {
      this.release(part);
      throw interruptedError();
    }
    if (this.partsByRandomId.get(part.randomId) !== part) throw interruptedError();
    this.counts.scanSnapshotsTaken++;
    // Only one shard has keys of an ordered bucket. The others were needed for their transactions.
    if (nodesOfSnapshot(id)?.includes(options.nodeId) !== true) {
      this.release(part);
      return;
    }
    view.applyDecidedTransactions(decided);
    part.open = { id, view, atMs, share: Math.min(1, holdState.ledGroups.length / groups.size) };
  }

  private release(part: SnapshotPart): void {
    if (this.partsByRandomId.get(part.randomId) === part) this.partsByRandomId.delete(part.randomId);
    part.holdState?.pause.end();
    void part.view?.close();
  }
}
