/**
 * Transfers Raft snapshots between nodes (InstallSnapshot), apart from the consensus traffic: on their own connection,
 * in chunks, a few at a time.
 *
 * The sender offers a snapshot (`begin`), streams chunks with at most `windowChunks` unacknowledged, and sends `end`.
 * The receiver acknowledges each step. Its Raft core sees the SnapshotRequest only when the whole snapshot has arrived
 * and is verified. The live state is untouched until then. Both ends pause as much as their own clients need.
 *
 * Invariants:
 * 1. Chunks are staged in order. A duplicate is acknowledged again but written once.
 * 2. A lost message is resent after `retryMs`. A transfer may take any time. Only if the receiver is silent or makes
 *    no progress is it abandoned and reported to the core, which requests another.
 * 3. This node runs at most one transfer per follower and shard, and at most `maxSending` in total. Together they send
 *    no more than the cluster map's `settings.snapshotBytesPerSecond`.
 */
import {
  type Clock,
  type Demand,
  ForegroundPacer,
  isRingraftError,
  type Logger,
  messageOf,
  type NodeId,
  type Random,
  RingraftError,
  supports,
  TokenBucket,
} from '../../../base/index.js';
import type { Bus, BusSubscription } from '../../../protocol/transport/index.js';
import { type ClusterMap, type SentSnapshot, snapshotSubject } from '../../../protocol/wire/index.js';
import type { Ready, SnapshotMetadata, SnapshotRequest } from '../../../raft/index.js';
import {
  minSnapshotShare,
  type SnapshotFiles,
  type SnapshotPreload,
  type StateMachine,
} from '../../../storage/state-machine/index.js';
import type { DiskSpaceMonitor } from '../disks/disk-space-monitor.js';
import type { Group } from '../groups/group.js';
import type { RaftGroups } from '../groups/groups.js';
import type { HostOptions } from '../groups/options.js';
import type { LocalMap } from '../map/local-map.js';
import { InstallPoll } from './install-poll.js';
import type { LogRetention, Retention } from './log-retention.js';
import { SnapshotReceiver } from './snapshot-receiver.js';
import { SnapshotTransfer, stepHeaders } from './snapshot-transfer.js';

const maxSending = 4;
/** One slow receiver must not take every slot. */
const maxSendingToNode = 3;

export type SnapshotMoverParts = {
  readonly bus: Bus;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly store: StateMachine;
  /** The store of the leaderless buckets. */
  readonly objects?: StateMachine;
  readonly directoryLevel: { readonly current: number };
  readonly files: SnapshotFiles;
  readonly diskSpace?: DiskSpaceMonitor;
  readonly options: HostOptions;
  readonly maps: LocalMap;
  readonly groups: RaftGroups;
  readonly retention: LogRetention;
  /** Whether the node has sent a Raft envelope recently. */
  readonly isHeard: (node: NodeId) => boolean;
  readonly halves: { prepareSnapshot(group: Group, arcEnd: number): Promise<void> };
};

export class SnapshotMover {
  private readonly receiver: SnapshotReceiver;
  private readonly subscriptions: BusSubscription[] = [];
  private readonly bandwidth: TokenBucket;
  private readonly demand: Demand = () => this.parts.store.demand() + (this.parts.objects?.demand() ?? 0);
  private readonly progress = new Set<() => SentSnapshot>();
  private readonly sending = new Set<Retention>();
  /** When any transfer last made progress. */
  private progressedMs: number | undefined;
  private stopped = false;
  private sent = 0;
  private installed = 0;
  private bytesSent = 0;

  constructor(private readonly parts: SnapshotMoverParts) {
    this.bandwidth = new TokenBucket(parts.clock, parts.maps.current.settings.snapshotBytesPerSecond);
    this.receiver = new SnapshotReceiver({
      clock: parts.clock,
      logger: parts.logger,
      files: parts.files,
      ...(parts.diskSpace === undefined ? {} : { diskSpace: parts.diskSpace }),
      groups: parts.groups,
      demand: this.demand,
      installSlices: () => parts.store.replacer.slices,
      preload: (group) => this.preload(group),
      makeSpace: (group, arcEnd) => this.makeSpace(group, arcEnd),
      onStaged: (group, request) => {
        if (group.isRemoved) return;
        group.raft.step(request, parts.clock.nowMs());
        parts.groups.mark(group);
      },
    });
  }

  /** A replica with log entries is left alone, because it is about to apply them. */
  private preload(group: Group): SnapshotPreload | undefined {
    const { store, directoryLevel } = this.parts;
    if (group.isRemoved || group.raft.lastIndex > 0) return undefined;
    if (!supports(directoryLevel.current, 'snapshotPreloads')) return undefined;
    const preload = store.replacer.preload(group.shardId);
    if (preload === undefined) return undefined;
    group.preload = preload;
    group.installations++;
    return preload;
  }

  /**
   * Rejects if the snapshot would clear another local replica's keys, or leave keys to a split-off half that the local
   * map lacks.
   */
  private async makeSpace(group: Group, keptEnd: number | undefined): Promise<void> {
    const { maps, store, halves } = this.parts;
    const { shardId } = group;
    const arcEnd = keptEnd ?? maps.firstArcOf(shardId).end;
    if (arcEnd < maps.arcOf(shardId).end)
      throw new RingraftError('BUSY', `shard ${shardId} was split, but this node has not learned of the split yet`);
    if (arcEnd > (store.places.arcOf(shardId)?.end ?? 0)) {
      throw new RingraftError(
        'BUSY',
        `the Raft snapshot is from before a split of shard ${shardId} that this node has already made`,
      );
    }
    await halves.prepareSnapshot(group, arcEnd);
  }

  start(): void {
    const { bus, options } = this.parts;
    const subject = snapshotSubject(options.cluster, options.nodeId, '*');
    this.subscriptions.push(
      bus.subscribe('snapshot', subject, (message) => {
        const { replyTo } = message;
        if (replyTo === undefined) return;
        this.receiver.receive(message, (answer) => {
          const body = Buffer.from(JSON.stringify(answer));
          bus.publish('snapshot', replyTo, body, { headers: stepHeaders({ kind: 'answer', sequence: 0, body }) });
        });
      }),
    );
  }

  stop(): void {
    this.stopped = true;
    this.bandwidth.close();
    this.receiver.stop();
    this.parts.retention.stop();
    for (const subscription of this.subscriptions.splice(0)) subscription.unsubscribe();
  }

  onMap({ settings }: ClusterMap): void {
    this.bandwidth.setRate(settings.snapshotBytesPerSecond);
  }

  get counters(): Readonly<Record<string, number>> {
    return {
      snapshotsSent: this.sent,
      snapshotsInstalled: this.installed,
      snapshotBytesSent: this.bytesSent,
      snapshotBytesReceived: this.receiver.bytes,
    };
  }

  /** The snapshots that this node is sending. */
  get sentNow(): readonly SentSnapshot[] {
    return Array.from(this.progress, (progress) => progress());
  }

  /** Sends the snapshot that the Raft core requested for a follower, and passes the outcome to `reportSnapshot`. */
  send(group: Group, request: SnapshotRequest): void {
    const node = group.nodes.get(request.to);
    if (this.stopped || node === undefined) return;
    const report = (ok: boolean): void => {
      group.sendingSnapshots.delete(request.to);
      group.raft.reportSnapshot(request.to, ok && group.raft.currentTerm === request.term);
      this.parts.groups.mark(group);
    };
    if (group.sendingSnapshots.has(request.to)) return;
    group.sendingSnapshots.add(request.to);
    const toNode = [...this.sending].filter(({ nodeId }) => nodeId === node).length;
    const isQueued = this.sending.size >= maxSending || toNode >= maxSendingToNode;
    // A transfer that waits for a slot advances as the running ones do.
    if (isQueued && this.progressedMs !== undefined)
      group.snapshotProgress.set(request.to, { progressedMs: this.progressedMs });
    const retained = isQueued || group.isStoodInFor ? undefined : this.parts.retention.begin(group, request.to, node);
    if (retained === undefined) {
      // The Raft core will request the snapshot again, and by then fewer transfers may be running or another replica
      // may lead. If no other replica can take over, a damaged state is sent anyway. Unreadable data aborts the
      // snapshot, but the snapshot may need only readable data.
      this.parts.clock.after(1000, () => report(false));
      return;
    }
    this.sending.add(retained);
    const fields = { shardId: group.shardId, to: node };
    const startedMs = this.parts.clock.nowMs();
    this.transfer(retained, request).then(
      (bytes) => {
        this.sending.delete(retained);
        this.sent++;
        const tookMs = Math.round(this.parts.clock.nowMs() - startedMs);
        this.parts.logger.info({ ...fields, bytes, tookMs }, 'sent a snapshot');
        report(true);
      },
      (error: unknown) => {
        this.sending.delete(retained);
        if (!isRingraftError(error)) this.parts.groups.fail(error);
        const reason = retained.failure ?? messageOf(error);
        this.parts.logger.warn(
          { ...fields, error: reason },
          'a snapshot transfer failed: it is retried if the replica still needs it',
        );
        if (group.leaderTerm === request.term) group.noteSnapshotFailure(request.to, reason);
        // If only the last response was lost, the follower is installing the snapshot and needs the log behind it.
        this.parts.clock.after(500, () => report(retained.isSent));
      },
    );
  }

  private async transfer(retained: Retention, request: SnapshotRequest): Promise<number> {
    const { bus, clock, random, store, options, retention, isHeard } = this.parts;
    const { group, nodeId: node } = retained;
    const { raft } = group;
    const id = random.nextU32().toString(16) + random.nextU32().toString(16);
    const subject = snapshotSubject(options.cluster, node, id);
    // A snapshot is useless without the log behind it.
    const isWanted = (): boolean =>
      !this.stopped &&
      retained.failure === undefined &&
      raft.currentTerm === request.term &&
      raft.progressOf(request.to) !== undefined;
    const onProgress = (): void => {
      this.progressedMs = clock.nowMs();
      group.snapshotProgress.set(request.to, { progressedMs: this.progressedMs });
    };
    const source = await store.createSnapshot(group.shardId);
    const transfer = new SnapshotTransfer({
      bus,
      clock,
      subject,
      isWanted,
      onProgress,
      isReceiverAlive: () => isHeard(node),
      pacer: new ForegroundPacer(clock, this.demand, minSnapshotShare),
      bandwidth: this.bandwidth,
      onBytes: (bytes) => {
        this.bytesSent += bytes;
      },
    });
    const progress = (): SentSnapshot => {
      const { part } = source;
      return { shardId: group.shardId, to: node, bytes: transfer.bytes, ...(part === undefined ? {} : { part }) };
    };
    this.progress.add(progress);
    try {
      const { appliedIndex, appliedTerm, configuration, keptArc } = source.position;
      const snapshot: SnapshotMetadata = { index: appliedIndex, term: appliedTerm, configuration };
      if (isWanted()) raft.snapshotBegun(request.to, appliedIndex);
      const place = keptArc === undefined ? {} : { arcEnd: keptArc.end };
      await transfer.offer({ shardId: group.shardId, request: { ...request, snapshot }, ...place });
      group.acceptedSnapshots++;
      return await transfer.stream((maxBytes) => source.nextChunk(maxBytes)).finally(() => group.acceptedSnapshots--);
    } finally {
      this.progress.delete(progress);
      transfer.close();
      if (transfer.isEndSent)
        retention.onSent(
          retained,
          transfer.bytes,
          () => new InstallPoll(this.parts, subject, transfer.bytes, onProgress),
        );
      await source.close();
    }
  }

  /** Replaces the shard's state with the staged snapshot that the core has accepted. */
  install(group: Group, ready: Ready, done: () => void): void {
    const { snapshot } = ready;
    const staged = this.receiver.take(group.shardId);
    const { logger, store, groups } = this.parts;
    if (snapshot === undefined || staged === undefined) {
      groups.fail(
        new RingraftError('CORRUPT', `shard ${group.shardId}: the data of an accepted Raft snapshot is missing`),
      );
      return;
    }
    store.installSnapshot(group.shardId, staged, snapshot).then(
      () => {
        this.installed++;
        const wasPreloaded = typeof staged !== 'string';
        logger.info({ shardId: group.shardId, index: snapshot.index, wasPreloaded }, 'installed a snapshot');
        done();
      },
      (error: unknown) => groups.fail(error),
    );
  }
}
