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
import {
  assertNever,
  type BucketId,
  type Clock,
  levelFor,
  type NodeId,
  pause,
  RingraftError,
  type ShardId,
  supports,
} from '../../../base/index.js';
import {
  type CapturedShards,
  type LedShard,
  nodesOfSnapshot,
  randomPartOf,
  type ScanSnapshotAnswer,
  type ScanSnapshotRequest,
} from '../../../protocol/wire/index.js';
import type { Arc, BucketView, StateMachine } from '../../../storage/state-machine/index.js';
import type { Group } from '../groups/group.js';
import type { RaftGroups } from '../groups/groups.js';
import type { Confirmation } from '../groups/pending.js';
import type { LocalMap } from '../map/local-map.js';
import { type Pause, ScanPauses } from './scan-pauses.js';
import { leadsData } from './write-barrier.js';

export const maxSnapshots = 16;
/** Less than `maxSnapshots`, so that one application cannot use up the snapshots of all others. */
export const maxSnapshotsOfBucket = 4;
export const maxSnapshotIdleMs = 60_000;
export const maxSnapshotAgeMs = 30 * 60_000;
/** The time from `prepare` to `resume`. */
const maxTakingMs = 5000;
const drainCheckMs = 1;

export type ScanSnapshotsParts = {
  readonly clock: Clock;
  readonly maps: LocalMap;
  readonly groups: RaftGroups;
  readonly options: { readonly nodeId: NodeId };
  readonly store: Pick<StateMachine, 'views' | 'places' | 'transactionsIn' | 'damage'>;
  readonly reads: { confirmLog(group: Group, confirmation: Confirmation): void };
  readonly diskSpace?: { readonly isFull: boolean };
};

/** What a page is read from. `share` is the fraction of this node's keys that the view has. */
export type OpenSnapshot = { readonly view: BucketView; readonly atMs: number; readonly share: number };

type Led = { readonly group: Group; readonly term: number };

type Part = {
  readonly random: string;
  readonly bucketId: BucketId;
  readonly beganMs: number;
  usedMs: number;
  /** The responses are kept, because a request may arrive twice. */
  held?: { readonly led: readonly Led[]; readonly pause: Pause; readonly captured: Promise<CapturedShards> };
  resumed?: Promise<void>;
  view?: BucketView;
  open?: OpenSnapshot & { readonly id: string };
  isFinished: boolean;
};

type Step<Name> = Extract<ScanSnapshotRequest, { readonly step: Name }>;

const interrupted = (): RingraftError =>
  new RingraftError('BUSY', 'could not pause the writes of all shards long enough to take a read snapshot; retry');

export class ScanSnapshots {
  private readonly byRandom = new Map<string, Part>();
  private readonly pauses: ScanPauses;
  private readonly counts = { scanSnapshotsTaken: 0, scanSnapshotsRefused: 0, scanSnapshotsExpired: 0 };
  private isStarted = false;

  constructor(private readonly parts: ScanSnapshotsParts) {
    this.pauses = new ScanPauses(parts.clock, parts.groups);
  }

  get counters(): Readonly<Record<string, number>> {
    return { scanSnapshots: this.byRandom.size, ...this.counts, ...this.pauses.counters };
  }

  start(): void {
    this.isStarted = true;
  }

  stop(): void {
    this.isStarted = false;
    for (const part of this.byRandom.values()) this.release(part);
  }

  check(nowMs: number): void {
    for (const part of this.byRandom.values()) {
      const { open, beganMs, usedMs, isFinished } = part;
      const isOld = nowMs - beganMs > (open === undefined ? maxTakingMs : maxSnapshotAgeMs);
      if (!isOld && nowMs - usedMs <= maxSnapshotIdleMs && this.parts.diskSpace?.isFull !== true) continue;
      if (open !== undefined && !isFinished) this.counts.scanSnapshotsExpired++;
      this.release(part);
    }
  }

  /** Returns the snapshot for a page, and restarts its idle timeout. Throws SNAPSHOT_LOST. */
  use(id: string, bucketId: BucketId): OpenSnapshot {
    const part = this.partOf(id, bucketId);
    if (part?.open?.id !== id) {
      const limits = `it was idle for ${maxSnapshotIdleMs / 1000} s or is ${maxSnapshotAgeMs / 60_000} minutes old`;
      const why = `it was released, ${limits}, the node has restarted or its disk is full, or it belongs to another bucket`;
      throw new RingraftError(
        'SNAPSHOT_LOST',
        `node ${this.parts.options.nodeId} does not have the read snapshot: ${why}; start the scan again`,
      );
    }
    part.usedMs = this.parts.clock.nowMs();
    return part.open;
  }

  private partOf(id: string, bucketId: number): Part | undefined {
    const part = this.byRandom.get(randomPartOf(id));
    return part?.bucketId === bucketId ? part : undefined;
  }

  async answer(request: ScanSnapshotRequest): Promise<ScanSnapshotAnswer> {
    const { snapshot, bucket } = request;
    const part = this.partOf(snapshot, bucket);
    switch (request.step) {
      case 'prepare':
        return { led: await this.prepare(request) };
      case 'hold':
        if (part === undefined) throw interrupted();
        part.held ??= this.hold(part, request);
        return { captured: await part.held.captured };
      case 'resume':
        if (part === undefined) throw interrupted();
        part.resumed ??= this.resume(part, request);
        await part.resumed;
        break;
      case 'renew':
        this.use(snapshot, bucket as BucketId);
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

  private async prepare({ snapshot, bucket, mapEpoch = 0 }: Step<'prepare'>): Promise<readonly LedShard[]> {
    const { maps, groups, store, clock } = this.parts;
    const bucketId = bucket as BucketId;
    if (!this.isStarted || !supports(maps.featureLevel, 'snapshotScans')) {
      throw new RingraftError(
        'BUSY',
        `this node cannot take read snapshots yet: it is still starting, or the cluster is below feature level ${levelFor('snapshotScans')}`,
      );
    }
    if (maps.bucket(bucketId) === undefined) {
      const { code, message } = maps.refusalOf(bucketId, mapEpoch);
      throw new RingraftError(code, message);
    }
    const led = [...groups].filter((group) => this.serves(group));
    if (led.length === 0) return [];
    const random = randomPartOf(snapshot);
    if (!this.byRandom.has(random)) {
      this.makeSpace(bucketId);
      this.pauses.admit();
      const nowMs = clock.nowMs();
      this.byRandom.set(random, { random, bucketId, beganMs: nowMs, usedMs: nowMs, isFinished: false });
    }
    const shards = led.map((group) => this.describe(group));
    // Whatever is flushed now need not be flushed during the pause.
    await store.views.flush(led.map(({ shardId }) => shardId));
    return shards;
  }

  /** A damaged key index may hide keys, which a scan accepts only from a shard's last replica. */
  private serves(group: Group): boolean {
    const mayHideKeys = this.parts.store.damage.index !== undefined && group.raft.configuration.voters.length > 1;
    return leadsData(this.parts.groups, group) && group.isReadable && !mayHideKeys;
  }

  private describe({ shardId, raft }: Group): LedShard {
    const { start, end } = this.parts.store.places.arcOf(shardId) as Arc;
    return { shardId, term: raft.currentTerm, arcStart: start, arcEnd: end };
  }

  /** Releases a finished snapshot if its place is needed. Throws at a limit. */
  private makeSpace(bucketId: BucketId): void {
    const { diskSpace, options } = this.parts;
    const refuse = (code: 'BUSY' | 'DISK_FULL', message: string): never => {
      this.counts.scanSnapshotsRefused++;
      throw new RingraftError(code, message);
    };
    if (diskSpace?.isFull === true)
      refuse(
        'DISK_FULL',
        `the disk of node ${options.nodeId} is too full for a read snapshot; free disk space, or scan without a snapshot`,
      );
    const limit = (isRival: (part: Part) => boolean, max: number, owner: string): void => {
      const rivals = [...this.byRandom.values()].filter(isRival);
      if (rivals.length < max) return;
      const finished = rivals.find(({ isFinished }) => isFinished);
      if (finished !== undefined) this.release(finished);
      else
        refuse(
          'BUSY',
          `${owner} has reached the limit of ${max} open read snapshots; retry when one of their scans has ended`,
        );
    };
    limit((part) => part.bucketId === bucketId, maxSnapshotsOfBucket, 'the bucket');
    limit(() => true, maxSnapshots, `node ${options.nodeId}`);
  }

  private isInOffice({ group, term }: Led): boolean {
    return this.serves(group) && group.raft.currentTerm === term;
  }

  private hold(part: Part, { shards = [] }: Step<'hold'>): NonNullable<Part['held']> {
    const led = shards.map(({ shardId, term }) => {
      const group = this.parts.groups.get(shardId as ShardId);
      if (group !== undefined && this.isInOffice({ group, term })) return { group, term };
      throw new RingraftError('BUSY', `the leader of shard ${shardId} has changed; retry`);
    });
    const held = this.pauses.begin(led.map(({ group }) => group));
    return { led, pause: held, captured: this.capture(part, led, held) };
  }

  private async capture(part: Part, led: readonly Led[], held: Pause): Promise<CapturedShards> {
    const { clock, store } = this.parts;
    const shardIds = led.map(({ group }) => group.shardId);
    const checkHeld = (): void => {
      if (held.isIntact() && led.every((one) => this.isInOffice(one))) return;
      this.release(part);
      throw interrupted();
    };
    while (led.some(({ group: { raft } }) => raft.appliedIndex < raft.lastIndex)) {
      await pause(clock, drainCheckMs);
      checkHeld();
    }
    await store.views.flush(shardIds);
    checkHeld();
    part.view = store.views.open(part.bucketId, shardIds);
    const decisions = shardIds.flatMap((shardId) => [...store.transactionsIn(shardId).decisions]);
    return {
      shards: led.map(({ group }) => this.describe(group)),
      atMs: Math.floor(clock.wallMs()),
      locking: part.view.locking,
      decided: decisions.map(({ attempt, branch }) => [attempt.toString('base64'), branch]),
    };
  }

  private async resume(
    part: Part,
    { snapshot: id, atMs = this.parts.clock.wallMs(), decided = [] }: Step<'resume'>,
  ): Promise<void> {
    const { reads, groups, options } = this.parts;
    const { held, view } = part;
    const wasHeld = held?.pause.isIntact() === true;
    held?.pause.end();
    // A deposed leader may not know that another one has accepted writes.
    const confirm = ({ group, term }: Led): Promise<boolean> =>
      new Promise((resolve) =>
        reads.confirmLog(group, (index) => resolve(index !== undefined && group.raft.currentTerm === term)),
      );
    if (!wasHeld || view === undefined || (await Promise.all(held.led.map(confirm))).includes(false)) {
      this.release(part);
      throw interrupted();
    }
    if (this.byRandom.get(part.random) !== part) throw interrupted();
    this.counts.scanSnapshotsTaken++;
    // Only one shard has keys of an ordered bucket. The others were needed for their transactions.
    if (nodesOfSnapshot(id)?.includes(options.nodeId) !== true) {
      this.release(part);
      return;
    }
    view.settle(decided);
    part.open = { id, view, atMs, share: Math.min(1, held.led.length / groups.size) };
  }

  private release(part: Part): void {
    if (this.byRandom.get(part.random) === part) this.byRandom.delete(part.random);
    part.held?.pause.end();
    void part.view?.close();
  }
}
