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
 * 3. This node runs at most one transfer per follower and shard, and at most `maxOutgoingTransfers` in total. Together they send
 *    no more than the cluster map's `settings.snapshotBytesPerSecond`.
 */
import {
  type ForegroundCounter,
  isRingraftError,
  messageOf,
  PacerGroup,
  RingraftError,
  TokenBucket,
} from '../../../base/index.js';
import type { BusSubscription } from '../../../protocol/transport/index.js';
import { type ClusterMap, type SentSnapshot, snapshotSubject } from '../../../protocol/wire/index.js';
import type { Ready, SnapshotMetadata, SnapshotRequest } from '../../../raft/index.js';
import type { SnapshotFiles, SnapshotPreload } from '../../../storage/state-machine/index.js';
import type { HostContext } from '../context.js';
import type { RaftGroup } from '../groups/group.js';
import { InstallPoll } from './install-poll.js';
import type { FollowerLogRetention, LogRetention } from './log-retention.js';
import { SnapshotReceiver } from './snapshot-receiver.js';
import { SnapshotTransfer, stepHeaders } from './snapshot-transfer.js';

const maxOutgoingTransfers = 4;
/** One slow receiver must not take every slot. */
const maxTransfersPerNode = 3;

export type SnapshotTransportDeps = HostContext & {
  readonly files: SnapshotFiles;
  readonly retention: LogRetention;
  readonly splitReplicas: { prepareSnapshot(group: RaftGroup, arcEnd: number): Promise<void> };
};

export class SnapshotTransport {
  private readonly receiver: SnapshotReceiver;
  private readonly subscriptions: BusSubscription[] = [];
  private readonly bandwidthLimiter: TokenBucket;
  private readonly pacers: PacerGroup;
  private readonly foregroundActivity: ForegroundCounter = () =>
    this.deps.store.foregroundActivity() + (this.deps.leaderlessStore?.foregroundActivity() ?? 0);
  private readonly progressSources = new Set<() => SentSnapshot>();
  private readonly outgoingTransfers = new Set<FollowerLogRetention>();
  /** When any transfer last made progress. */
  private lastProgressMs: number | undefined;
  private isStopped = false;
  private sentCount = 0;
  private installedCount = 0;
  private bytesSent = 0;

  constructor(private readonly deps: SnapshotTransportDeps) {
    this.bandwidthLimiter = new TokenBucket(deps.clock, deps.localMap.current.settings.snapshotBytesPerSecond);
    this.pacers = new PacerGroup(deps.clock, 'transfer', this.foregroundActivity, deps.store.coreGate);
    this.receiver = new SnapshotReceiver({
      ...deps,
      foregroundActivity: this.foregroundActivity,
      startPreload: (group) => this.startPreload(group),
      prepareRange: (group, arcEnd) => this.prepareRange(group, arcEnd),
      onStaged: (group, request) => {
        if (group.isRemoved) return;
        group.raft.step(request, deps.clock.nowMs());
        deps.groups.markForTurn(group);
      },
    });
  }

  /** A replica with log entries is left alone, because it is about to apply them. */
  private startPreload(group: RaftGroup): SnapshotPreload | undefined {
    if (group.isRemoved || group.raft.lastIndex > 0) return undefined;
    const preload = this.deps.store.stateReplacer.preload(group.shardId);
    if (preload === undefined) return undefined;
    group.preload = preload;
    group.installCount++;
    return preload;
  }

  /**
   * Rejects if the snapshot would clear another local replica's keys, or leave keys to a child shard that the local
   * map lacks.
   */
  private async prepareRange(group: RaftGroup, snapshotArcEnd: number | undefined): Promise<void> {
    const { localMap, store, splitReplicas } = this.deps;
    const { shardId } = group;
    const arcEnd = snapshotArcEnd ?? localMap.originalArcOf(shardId).end;
    if (arcEnd < localMap.arcOf(shardId).end)
      throw new RingraftError('BUSY', `shard ${shardId} was split, but this node has not learned of the split yet`);
    if (arcEnd > (store.arcOf(shardId)?.end ?? 0)) {
      throw new RingraftError(
        'BUSY',
        `the Raft snapshot is from before a split of shard ${shardId} that this node has already made`,
      );
    }
    await splitReplicas.prepareSnapshot(group, arcEnd);
  }

  start(): void {
    const { bus, options } = this.deps;
    const subject = snapshotSubject(options.cluster, options.nodeId, '*');
    this.subscriptions.push(
      bus.subscribe('snapshot', subject, (message) => {
        const { replyTo } = message;
        if (replyTo === undefined) return;
        this.receiver.receive(message, (response) => {
          const body = Buffer.from(JSON.stringify(response));
          bus.publish('snapshot', replyTo, body, { headers: stepHeaders({ kind: 'answer', sequence: 0, body }) });
        });
      }),
    );
  }

  stop(): void {
    this.isStopped = true;
    this.bandwidthLimiter.close();
    this.receiver.stop();
    this.deps.retention.stop();
    for (const subscription of this.subscriptions.splice(0)) subscription.unsubscribe();
  }

  onMap({ settings }: ClusterMap): void {
    this.bandwidthLimiter.setRate(settings.snapshotBytesPerSecond);
  }

  get counters(): Readonly<Record<string, number>> {
    return {
      snapshotsSent: this.sentCount,
      snapshotsInstalled: this.installedCount,
      snapshotBytesSent: this.bytesSent,
      snapshotBytesReceived: this.receiver.stagedBytes,
    };
  }

  /** The snapshots that this node is sending. */
  get activeTransfers(): readonly SentSnapshot[] {
    return Array.from(this.progressSources, (readProgress) => readProgress());
  }

  /** Sends the snapshot that the Raft core requested for a follower, and passes the outcome to `reportSnapshotEnded`. */
  send(group: RaftGroup, request: SnapshotRequest): void {
    const node = group.nodes.get(request.to);
    if (this.isStopped || node === undefined) return;
    const reportOutcome = (succeeded: boolean): void => {
      group.sendingSnapshots.delete(request.to);
      group.raft.reportSnapshotEnded(request.to, succeeded && group.raft.currentTerm === request.term);
      this.deps.groups.markForTurn(group);
    };
    if (group.sendingSnapshots.has(request.to)) return;
    group.sendingSnapshots.add(request.to);
    const transfersToNode = [...this.outgoingTransfers].filter(({ nodeId }) => nodeId === node).length;
    const isQueued = this.outgoingTransfers.size >= maxOutgoingTransfers || transfersToNode >= maxTransfersPerNode;
    // A transfer that waits for a slot advances as the running ones do.
    if (isQueued && this.lastProgressMs !== undefined)
      group.snapshotProgress.set(request.to, { progressedMs: this.lastProgressMs });
    const followerRetention =
      isQueued || group.defersToReplacement ? undefined : this.deps.retention.begin(group, request.to, node);
    if (followerRetention === undefined) {
      // The Raft core will request the snapshot again, and by then fewer transfers may be running or another replica
      // may lead. If no other replica can take over, a damaged state is sent anyway. Unreadable data aborts the
      // snapshot, but the snapshot may need only readable data.
      this.deps.clock.after(1000, () => reportOutcome(false));
      return;
    }
    this.outgoingTransfers.add(followerRetention);
    const fields = { shardId: group.shardId, to: node };
    const startedMs = this.deps.clock.nowMs();
    this.runTransfer(followerRetention, request).then(
      (bytes) => {
        this.outgoingTransfers.delete(followerRetention);
        this.sentCount++;
        const tookMs = Math.round(this.deps.clock.nowMs() - startedMs);
        this.deps.logger.info({ ...fields, bytes, tookMs }, 'sent a snapshot');
        reportOutcome(true);
      },
      (error: unknown) => {
        this.outgoingTransfers.delete(followerRetention);
        if (!isRingraftError(error)) this.deps.groups.fail(error);
        const reason = followerRetention.failure ?? messageOf(error);
        this.deps.logger.warn(
          { ...fields, error: reason },
          'a snapshot transfer failed: it is retried if the replica still needs it',
        );
        if (group.leaderTerm === request.term) group.recordSnapshotFailure(request.to, reason);
        // If only the last response was lost, the follower is installing the snapshot and needs the log behind it.
        this.deps.clock.after(500, () => reportOutcome(followerRetention.isSnapshotSent));
      },
    );
  }

  private async runTransfer(followerRetention: FollowerLogRetention, request: SnapshotRequest): Promise<number> {
    const { bus, clock, random, store, options, retention } = this.deps;
    const { group, nodeId: node } = followerRetention;
    const { raft } = group;
    const id = random.nextU32().toString(16) + random.nextU32().toString(16);
    const subject = snapshotSubject(options.cluster, node, id);
    // A snapshot is useless without the log behind it.
    const isStillNeeded = (): boolean =>
      !this.isStopped &&
      followerRetention.failure === undefined &&
      raft.currentTerm === request.term &&
      raft.progressOf(request.to) !== undefined;
    const onProgress = (): void => {
      this.lastProgressMs = clock.nowMs();
      group.snapshotProgress.set(request.to, { progressedMs: this.lastProgressMs });
    };
    const source = await store.createSnapshot(group.shardId);
    const transfer = new SnapshotTransfer({
      bus,
      clock,
      subject,
      isStillNeeded,
      onProgress,
      bandwidthLimiter: this.bandwidthLimiter,
      onBytesSent: (bytes) => {
        this.bytesSent += bytes;
      },
    });
    const readProgress = (): SentSnapshot => {
      const { progress } = source;
      return {
        shardId: group.shardId,
        to: node,
        bytes: transfer.bytes,
        ...(progress === undefined ? {} : { part: progress }),
      };
    };
    this.progressSources.add(readProgress);
    try {
      const { appliedIndex, appliedTerm, configuration, storedArc } = source.position;
      const snapshot: SnapshotMetadata = { index: appliedIndex, term: appliedTerm, configuration };
      if (isStillNeeded()) raft.reportSnapshotStarted(request.to, appliedIndex);
      const rangeFields = storedArc === undefined ? {} : { arcEnd: storedArc.end };
      await transfer.offer({ shardId: group.shardId, request: { ...request, snapshot }, ...rangeFields });
      group.acceptedSnapshotCount++;
      return await this.pacers
        .run((pacer) => transfer.stream((maxBytes) => source.nextChunk(maxBytes), pacer))
        .finally(() => group.acceptedSnapshotCount--);
    } finally {
      this.progressSources.delete(readProgress);
      transfer.close();
      if (transfer.isEndSent)
        retention.onSnapshotSent(
          followerRetention,
          transfer.bytes,
          () => new InstallPoll(this.deps, subject, onProgress),
        );
      await source.close();
    }
  }

  /** Replaces the shard's state with the staged snapshot that the core has accepted. */
  install(group: RaftGroup, ready: Ready, done: () => void): void {
    const { snapshot } = ready;
    const stagedSnapshot = this.receiver.takeStaged(group.shardId);
    const { logger, store, groups } = this.deps;
    if (snapshot === undefined || stagedSnapshot === undefined) {
      groups.fail(
        new RingraftError('CORRUPT', `shard ${group.shardId}: the data of an accepted Raft snapshot is missing`),
      );
      return;
    }
    store.installSnapshot(group.shardId, stagedSnapshot, snapshot).then(
      () => {
        this.installedCount++;
        const wasPreloaded = typeof stagedSnapshot !== 'string';
        logger.info({ shardId: group.shardId, index: snapshot.index, wasPreloaded }, 'installed a snapshot');
        done();
      },
      (error: unknown) => groups.fail(error),
    );
  }
}
