/**
 * Leaderless (Dynamo-style) buckets on one node. This file connects the parts: the local replicas (`replicas/`), the
 * CRDTs that they store (`crdt/`), the read and write coordinators (`coordinator/`), and anti-entropy
 * (`anti-entropy/`). Every dependency is a port, so that a simulation can replace it.
 *
 * Some identifiers use other words than the comments: `copy` is a replica, `guest` a fallback replica, `event` a dot,
 * `stretch` a range, `fill` a full sync, `isWhole` complete, and `isDoubted` damaged.
 */
import { isRingraftError, type Logger, type NodeId, type Random } from '../../base/index.js';
import type { Bus } from '../../protocol/transport/index.js';
import {
  ConditionKind,
  decodeEdit,
  decodeMergeRequest,
  isReadKind,
  type MapBucket,
  type MergeRequest,
  type Merging,
  type Operation,
  OperationKind,
  type OperationResult,
  type ScanRequest,
} from '../../protocol/wire/index.js';
import { isUnreadable, type StateMachine } from '../../storage/state-machine/index.js';
import type { Wal } from '../../storage/wal/index.js';
import { CausalStability } from './anti-entropy/causal-stability.js';
import { ClockExchange } from './anti-entropy/clock-exchange.js';
import { HandoffBacklog } from './anti-entropy/handoff-backlog.js';
import { ReplicaMaintenance } from './anti-entropy/maintenance.js';
import { ScrubScheduler } from './anti-entropy/scrub-scheduler.js';
import { Sites } from './anti-entropy/sites.js';
import { SyncClient } from './anti-entropy/sync-client.js';
import { SyncServer } from './anti-entropy/sync-server.js';
import { TombstoneCollector } from './anti-entropy/tombstone-collector.js';
import { type CoordinatedRequest, keyOf, refusal } from './coordinator/coordinated-request.js';
import { LargeObjects, type LargeObjectsParts } from './coordinator/large-objects.js';
import { ReadCoordinator } from './coordinator/reads.js';
import type { PageLimits, ScanAnswer } from './coordinator/scans.js';
import { SplitScans } from './coordinator/split-scans.js';
import { UpdateReceiver } from './coordinator/update-receiver.js';
import { WriteCoordinator } from './coordinator/writes.js';
import { decodeObject } from './crdt/crdt-object.js';
import { fieldEdits } from './crdt/edits.js';
import { ClockPoll } from './nodes/clock-poll.js';
import type { ClusterTime } from './nodes/cluster-time.js';
import { HybridClock } from './nodes/hybrid-clock.js';
import { LeaderlessPeers } from './nodes/peers.js';
import { PreferenceList } from './nodes/preference-list.js';
import { Journal } from './replicas/journal.js';
import { ReplicaSet } from './replicas/replica-set.js';
import { ReplicaSplitter } from './replicas/replica-splitter.js';
import { type MapSource, ShardLayout } from './replicas/shard-layout.js';
import { nothingShared } from './replicas/shared.js';
import { BackupReader } from './watching/backup-reader.js';
import { WatchedReplicas } from './watching/watched-replicas.js';

export type LeaderlessParts = {
  /**
   * The cluster time. This module polls the peers' wall clocks to maintain it, even if there are no leaderless buckets.
   */
  readonly clock: ClusterTime;
  readonly random: Random;
  readonly logger: Logger;
  readonly bus: Bus;
  readonly wal: Wal;
  /** A separate store, which no Raft group writes to. */
  readonly store: StateMachine;
  readonly maps: MapSource;
  /** Resolves once the current cluster map is durable. */
  readonly keepMap: () => Promise<void>;
  readonly memory?: LargeObjectsParts['memory'];
  readonly onFatal: (error: unknown) => void;
};

export type LeaderlessOptions = {
  readonly cluster: string;
  readonly nodeId: NodeId;
  readonly limits: Pick<LargeObjectsParts, 'maxPendingWriteBytes'>;
};

export type LeaderlessBucket = MapBucket & { readonly merging: Merging };
export const isLeaderless = (bucket: MapBucket): bucket is LeaderlessBucket => bucket.merging !== undefined;

/**
 * Returns the reason to refuse an operation that a leaderless bucket cannot serve, mostly because it needs a total
 * order of writes.
 */
function misfitOf(
  { kind, condition, clientId, maxOldValueBytes, lease }: Operation,
  { name, mirror }: LeaderlessBucket,
): string | undefined {
  if (kind === OperationKind.TakeOver) {
    return mirror === undefined ? `bucket ${name} is not a mirror of a bucket in another cluster` : undefined;
  }
  if (kind >= OperationKind.GrantLease || lease !== undefined)
    return `bucket ${name} is leaderless and does not support leases or locks; use a sharded or ordered bucket`;
  const why = `bucket ${name} is leaderless and does not support`;
  if (kind === OperationKind.Purge || kind === OperationKind.History)
    return `${why} history or purge, because it keeps no older versions`;
  if (condition !== ConditionKind.None) return `${why} conditions; use a sharded or ordered bucket`;
  if (maxOldValueBytes > 0) return `${why} getdel; use get and then del`;
  return clientId.length > 0 ? `${why} request ids; omit the id, or use a sharded or ordered bucket` : undefined;
}

/** No client waits longer than this for one attempt. */
const maxWaitMs = 3200;

export class Leaderless {
  private readonly peers: LeaderlessPeers;
  private readonly places: PreferenceList;
  private readonly layout: ShardLayout;
  private readonly splitter: ReplicaSplitter;
  private readonly scans: SplitScans;
  readonly poll: ClockPoll;
  readonly copies: ReplicaSet;
  readonly comparing: ScrubScheduler;
  readonly watched: WatchedReplicas;
  /** Reads whole buckets for backups. */
  readonly gathered: BackupReader;
  /** Collects the tombstones of buckets that another site also writes. */
  readonly sites: Sites;
  private readonly reads: ReadCoordinator;
  private readonly writes: WriteCoordinator;
  private readonly living: readonly { start?(): void; stop(): void }[];
  private readonly counting: readonly { readonly counters: Readonly<Record<string, number>> }[];

  private isStopped = false;
  private sharedBuckets = nothingShared;

  private constructor(
    private readonly parts: LeaderlessParts,
    options: LeaderlessOptions,
  ) {
    const { clock, bus, store, maps } = parts;
    const layout = new ShardLayout(maps);
    const places = new PreferenceList(layout, options.nodeId, clock);
    const journal = new Journal(parts);
    const copies = new ReplicaSet({
      ...parts,
      journal,
      layout,
      isNew: (shardId, firstEpoch) => places.isNew(shardId, firstEpoch),
      isReplica: (shardId) => places.isReplica(shardId),
      shared: () => places.shared,
      supportsHeads: () => places.supports('objectHeads'),
    });
    const peers = new LeaderlessPeers({
      bus,
      clock,
      layout,
      ...options,
      sendsParts: () => places.supports('largeValues'),
    });
    const times = new HybridClock(clock);
    // An unreadable value is not fatal. Its replica has already been marked as damaged, and the requester tries another
    // one.
    const onFatal = (error: unknown): void => {
      if (!isUnreadable(error)) parts.onFatal(error);
    };
    const buckets = (): readonly MapBucket[] =>
      maps.current.buckets.filter((bucket) => isLeaderless(bucket) && !bucket.isRemoved);
    const poll = new ClockPoll({ ...parts, time: clock, peers, places });
    const shared = {
      ...parts,
      maps: layout,
      layout,
      onFatal,
      journal,
      copies,
      peers,
      places,
      time: clock,
      times,
      poll,
    };
    const large = new LargeObjects({ ...parts, maxPendingWriteBytes: options.limits.maxPendingWriteBytes });
    const reads = new ReadCoordinator({ ...shared, large });
    const writes = new WriteCoordinator({ ...shared, large, reads });
    const exchange: ClockExchange = new ClockExchange({
      ...shared,
      onBehind: (copy, node) => syncClient.begin(copy, node),
    });
    const syncClient = new SyncClient({
      ...shared,
      maxBytesPerSecond: () => maps.current.settings.snapshotBytesPerSecond,
      buckets,
      clockOf: (node, shardId) => exchange.clockOf(node, shardId),
    });
    new SyncServer(shared);
    const comparing = new ScrubScheduler({ ...shared, reads, buckets });
    reads.onContradiction = (shardId) => comparing.suspect(shardId);
    const stability = new CausalStability(shared);
    const tombstones = new TombstoneCollector({ ...shared, stability });
    const sites = new Sites({ ...shared, stability, shards: () => layout.arcs.shards });
    const waiting = new HandoffBacklog(shared);
    const maintenance = new ReplicaMaintenance({ ...shared, waiting, map: () => layout.current });
    store.useArcs((shardId) => {
      // A half is opened just before the layout has it.
      const shard = layout.shard(shardId) ?? layout.next?.shard(shardId);
      return { start: shard?.arcStart ?? 0, end: shard?.arcEnd ?? 0 };
    });
    journal.onFlush = () => writes.flush();
    const receiver = new UpdateReceiver(shared);
    peers.onBack = () => exchange.tellSoon();
    const onSplit = (): void => {
      exchange.onSplit();
      receiver.onSplit();
      copies.beginLacking(layout.current);
      this.onMap();
    };
    const splitter = new ReplicaSplitter({ ...shared, onFatal: parts.onFatal, onSplit });
    this.layout = layout;
    this.splitter = splitter;
    this.scans = new SplitScans({ ...shared, wallMs: () => clock.wallMs() });
    this.places = places;
    this.peers = peers;
    this.poll = poll;
    this.copies = copies;
    this.reads = reads;
    this.writes = writes;
    this.comparing = comparing;
    this.watched = new WatchedReplicas(shared);
    this.gathered = new BackupReader(shared);
    this.sites = sites;
    this.living = [peers, poll, journal, exchange, syncClient, maintenance, comparing, tombstones, sites, splitter];
    this.counting = [waiting, peers, poll, large, reads, writes, syncClient, maintenance, comparing, tombstones, sites];
  }

  static async start(parts: LeaderlessParts, options: LeaderlessOptions): Promise<Leaderless> {
    // Work that is still in flight when the node stops fails on the closed engine. That is not fatal.
    const onFatal = (error: unknown): void => {
      if (!leaderless.isStopped) parts.onFatal(error);
    };
    const leaderless: Leaderless = new Leaderless({ ...parts, onFatal }, options);
    await leaderless.copies.open();
    for (const { copy } of leaderless.copies) parts.clock.notePassed(copy.mentions.newestMs);
    for (const part of leaderless.living) part.start?.();
    leaderless.onMap();
    return leaderless;
  }

  /** Opens the local replicas as soon as a leaderless bucket exists, so that the first write does not wait for that. */
  onMap(): void {
    this.splitter.follow();
    const { current } = this.layout;
    if (current.buckets.some((bucket) => isLeaderless(bucket) && !bucket.isRemoved)) this.copies.beginAll(current);
    this.noteShared();
  }

  /**
   * Gives every replica a new actor when a bucket is created as shared. The other site may hold data of an earlier
   * bucket with the same name, and an actor that wrote to both buckets would seem to have seen, and replaced, its
   * writes to the earlier one.
   */
  private noteShared(): void {
    const { shared } = this.places;
    const isNew = [...shared].some(([id, sharing]) => sharing === 'always' && !this.sharedBuckets.has(id));
    this.sharedBuckets = shared;
    if (isNew) this.copies.renewActors();
  }

  stop(): void {
    this.isStopped = true;
    for (const part of this.living) part.stop();
  }

  get counters(): Readonly<Record<string, number>> {
    return Object.assign({}, ...this.counting.map(({ counters }) => counters));
  }

  /** Coordinates one operation, and calls `answer` once. `leftMs` is the caller's remaining timeout, if known. */
  take(
    operation: Operation,
    bucket: LeaderlessBucket,
    answer: (result: OperationResult) => void,
    leftMs = maxWaitMs,
  ): void {
    const wrong = misfitOf(operation, bucket);
    if (wrong !== undefined) {
      answer(refusal(operation.requestId, 'BAD_REQUEST', wrong, false));
      return;
    }
    let request: MergeRequest;
    let more: Pick<CoordinatedRequest, 'sent' | 'edits'> | undefined;
    try {
      request = decodeMergeRequest(operation.merging);
      if (operation.kind === OperationKind.TakeOver) more = { sent: decodeObject(operation.value) };
      else if (operation.kind === OperationKind.Edit) {
        more = { edits: fieldEdits(decodeEdit(operation.value), bucket.merging.kind, request.field) };
      }
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      const code = error.code === 'TOO_LARGE' ? error.code : 'BAD_REQUEST';
      answer(refusal(operation.requestId, code, error.message, false));
      return;
    }
    const isStrict = request.isStrict ?? bucket.merging.isStrict;
    const deadlineMs = this.parts.clock.nowMs() + Math.min(leftMs, maxWaitMs);
    const asked: CoordinatedRequest = {
      operation,
      key: keyOf(operation),
      bucket,
      request,
      isStrict,
      deadlineMs,
      answer,
      ...more,
    };
    if (isReadKind(operation.kind)) this.reads.take(asked);
    else this.writes.take(asked);
  }

  scan(request: ScanRequest, bucket: LeaderlessBucket, pageLimits: PageLimits, answer: ScanAnswer): void {
    this.scans.scan(request, bucket, pageLimits, answer);
  }

  /** Whether the node is currently considered unreachable. */
  isAway(node: NodeId): boolean {
    return this.peers.isAway(node);
  }
}
