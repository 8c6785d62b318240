/** Serves this node's admin subject. Requests are JSON, and so are the responses that carry no keys or values. */

import {
  type BucketId,
  fileErrorAdvice,
  isRingraftError,
  isServedLevel,
  lowestServedLevel,
  messageOf,
  type NodeId,
  newestFeatureLevel,
  noReplica,
  orderedPrefix,
  type ReplicaId,
  RingraftError,
  type ShardId,
} from '../../../base/index.js';
import { metricsText } from '../../../protocol/metrics/index.js';
import type { BusMessage, BusSubscription } from '../../../protocol/transport/index.js';
import {
  type AdminRequest,
  type AdminResponse,
  adminSubject,
  type ChangeFeedResponse,
  encodeChangesResponse,
  encodeCheckpointChunk,
  encodeJsonResponse,
  errorResponse,
  type FollowedMirror,
  handlerOf,
  type InspectedSource,
  isNodeOnlyRequest,
  type Mirroring,
  membersOnlyError,
  type NodeLevel,
  type NodeStatus,
  type NodeTraffic,
  noHistoryClaim,
  parseAdminRequest,
  type RecoveryAnswer,
  type RecoveryRequest,
  type RequestHandlers,
  slowDiskMessage,
  splitResponse,
  withPartJoining,
} from '../../../protocol/wire/index.js';
import type { BackupServer } from '../backups/backup-server.js';
import type { ScanSnapshots } from '../backups/scan-snapshots.js';
import type { ChangeServer } from '../changes/change-server.js';
import type { HostContext } from '../context.js';
import { buildDigestResponse, type ReplicaComparisons } from '../digests/comparisons.js';
import type { NodeDiskSpeed } from '../disks/slow-disk.js';
import type { RaftGroup } from '../groups/group.js';
import type { LeaseKeeper } from '../leases/lease-keeper.js';
import { addLearner } from '../replicas/membership.js';
import { administratorsReason } from '../replicas/replica-repair.js';
import type { Replicas } from '../replicas/replicas.js';
import { withoutVoters } from './status.js';
import type { SystemShard } from './system-shard.js';

export type AdminServerDeps = HostContext & {
  readonly replicas: Replicas;
  readonly systemShard: SystemShard;
  readonly comparisons: Pick<ReplicaComparisons, 'scheduleAndReport'>;
  /** Reports and starts comparisons of leaderless replicas, as `comparisons.scheduleAndReport` does for Raft shards. */
  readonly compareLeaderless: ReplicaComparisons['scheduleAndReport'];
  /** Called when the local replica's digest differs from the majority's. See `StateDamageHandler`. */
  readonly onOutvoted: (group: RaftGroup, index: number, canReplace: boolean) => void;
  readonly backupServer: Pick<BackupServer, 'respond'>;
  readonly scanSnapshots: Pick<ScanSnapshots, 'respond'>;
  readonly changeServer: Pick<ChangeServer, 'handleRequest'>;
  readonly leaseKeeper: Pick<LeaseKeeper, 'list'>;
  readonly slowDisks: () => readonly NodeDiskSpeed[];
  /** Returns the node's status. With `onlyShardId`, it lists that shard alone, in detail. */
  readonly status: (onlyShardId?: ShardId) => NodeStatus;
  readonly traffic: () => NodeTraffic;
  readonly mirrors: () => NodeMirrors | undefined;
  readonly recovery: () => NodeRecovery | undefined;
};

/** Handles this node's steps of a forced recovery. */
export type NodeRecovery = { respond(request: RecoveryRequest): Promise<RecoveryAnswer> };

/** The component that replicates source buckets into their mirrors. */
export type NodeMirrors = {
  readonly status: readonly FollowedMirror[];
  inspect(source: Mirroring): Promise<InspectedSource>;
};

type AnyResponse = AdminResponse | ChangeFeedResponse;

export class AdminServer {
  private subscription: BusSubscription | undefined;

  constructor(private readonly deps: AdminServerDeps) {}

  start(): void {
    const { bus, options } = this.deps;
    const receive = ({ payload, replyTo, isFromOutside }: BusMessage): void => {
      void this.respond(payload, isFromOutside).then((response) => {
        if (replyTo === undefined) return;
        for (const chunk of this.encode(response)) bus.publish('client', replyTo, chunk);
      });
    };
    this.subscription = bus.subscribe(
      'client',
      adminSubject(options.cluster, options.nodeId),
      withPartJoining(receive),
    );
  }

  stop(): void {
    this.subscription?.unsubscribe();
  }

  private encode(response: AnyResponse): readonly Buffer[] {
    const { maxPayloadBytes } = this.deps.bus;
    if ('lines' in response)
      return splitResponse(encodeCheckpointChunk(response.piece, response.lines), maxPayloadBytes, 'raise max_payload');
    if (!('notLed' in response)) return encodeJsonResponse(response, maxPayloadBytes, 'request one shard at a time');
    const bytes = encodeChangesResponse(response);
    if (bytes.length <= maxPayloadBytes) return [bytes];
    const error = new RingraftError(
      'TOO_LARGE',
      'a version of a key does not fit into a NATS message; raise max_payload on every nats-server',
    );
    return [Buffer.from(JSON.stringify(errorResponse(error)))];
  }

  private async respond(payload: Buffer, isFromOutside = false): Promise<AnyResponse> {
    try {
      const request = parseAdminRequest(payload);
      if (isFromOutside && isNodeOnlyRequest(request)) throw membersOnlyError(request.op);
      return await handlerOf(this.handlers, request)(request);
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      return errorResponse(error);
    }
  }

  private readonly handlers: RequestHandlers<AdminRequest, AnyResponse | Promise<AnyResponse>> = {
    status: ({ shardId, withVoters }) => {
      const status = this.deps.status(shardId as ShardId | undefined);
      return { status: withVoters === true ? status : withoutVoters(status) };
    },
    metrics: async () => ({ metrics: await metricsText([this.deps.status()]) }),
    traffic: () => ({ traffic: this.deps.traffic() }),
    transferLeader: ({ shardId, to }) => {
      this.transferLeader(shardId, to);
      return { done: true };
    },
    replaceReplica: (request) => this.replaceReplica(request),
    hostReplica: (request) => {
      this.deps.replicas.acceptInvitation(request);
      return { done: true };
    },
    rebuildReplica: ({ shardId }) => {
      this.deps.replicas.rebuild(shardId as ShardId, administratorsReason);
      return { done: true };
    },
    digest: ({ shardId, index, isWhole = false }) => ({
      digest: buildDigestResponse(this.deps.store, this.requireGroup(shardId), index, isWhole),
    }),
    outvoted: ({ shardId, replicaId, index, mayGo }) => {
      const group = this.requireGroup(shardId);
      if (group.replicaId === replicaId) this.deps.onOutvoted(group, index, mayGo);
      return { done: true };
    },
    comparisons: ({ order = [], leaderlessOrder = [] }) => ({
      ...this.deps.comparisons.scheduleAndReport(order as readonly ShardId[]),
      leaderless: this.deps.compareLeaderless(leaderlessOrder as readonly ShardId[]),
    }),
    leases: ({ bucket, after }) => this.deps.leaseKeeper.list(bucket as BucketId, after),
    versions: (request) => this.readVersions(request),
    inspectSource: (request) =>
      this.deps.mirrors()?.inspect(request) ?? { source: null, problem: 'the node is still starting' },
    hold: (request) => this.deps.backupServer.respond(request),
    cut: (request) => this.deps.backupServer.respond(request),
    copies: (request) => this.deps.backupServer.respond(request),
    copyPart: (request) => this.deps.backupServer.respond(request),
    mergedKeys: (request) => this.deps.backupServer.respond(request),
    letGo: (request) => this.deps.backupServer.respond(request),
    scanSnapshot: (request) => this.deps.scanSnapshots.respond(request),
    recovery: (request) =>
      this.deps.recovery()?.respond(request) ??
      Promise.reject(new RingraftError('BUSY', 'the node is still starting; retry shortly')),
    // A node of release 0.6 sends `onlyOldReleases` to find strays that take no part in the census.
    map: ({ onlyOldReleases }) => (onlyOldReleases === true ? { done: true } : { map: this.deps.localMap.current }),
    founding: () => ({
      founding: this.deps.localMap.isFounded || this.deps.systemShard.hasRecords ? 'established' : 'founding',
      clusterId: this.deps.localMap.clusterId,
      dataFormat: this.deps.directoryLevel.current,
    }),
    featureLevel: ({ prepare }) => this.prepareFeatureLevel(prepare ?? 0),
  };

  private replaceReplica(request: Extract<AdminRequest, { readonly op: 'replaceReplica' }>): AdminResponse {
    const group = this.requireGroup(request.shardId);
    // The leader's node is up but its replica is gone. A quiescent group would otherwise wait for that leader
    // forever.
    if (group.leaderNode === request.nodeId) group.raft.reportLeaderUnreachable(this.deps.clock.nowMs());
    try {
      this.checkNodeFeatureLevel(request.nodeId, request.level);
      const shard = this.deps.localMap.shard(group.shardId);
      addLearner(group, shard, request.nodeId as NodeId, request.newReplicaId as ReplicaId);
    } finally {
      this.deps.groups.markForTurn(group);
    }
    return { member: request.newReplicaId, level: this.deps.directoryLevel.current };
  }

  private readVersions(request: Extract<AdminRequest, { readonly op: 'versions' }>): Promise<ChangeFeedResponse> {
    const { shardId, bucket: bucketId, ringTag, after, maxCount } = request;
    const retention = { retainedUpTo: Number.MAX_SAFE_INTEGER, isNewestOnly: false, withoutValues: false };
    const query = {
      type: 'versions' as const,
      shardId: shardId as ShardId,
      waitMs: 0,
      isFresh: true,
      bucketId: bucketId as BucketId,
      prefix: orderedPrefix(ringTag),
      versions: { ...noHistoryClaim, ...retention, after, maxCount },
    };
    return new Promise((resolve) => this.deps.changeServer.handleRequest(query, resolve));
  }

  /** Marks the data directory for a feature level if this node supports it. This is a step of an upgrade. */
  private async prepareFeatureLevel(level: number): Promise<NodeLevel> {
    const { directoryLevel, localMap } = this.deps;
    if (isServedLevel(level) && level <= newestFeatureLevel) {
      // The node is not prepared until it would listen on the subjects with the cluster id even after a crash.
      if (localMap.clusterId === undefined)
        throw new RingraftError('BUSY', 'the node does not know the cluster id yet');
      try {
        await directoryLevel.recordClusterId(localMap.clusterId);
        await directoryLevel.raise(level);
      } catch (cause) {
        const message = `cannot record feature level ${level} in the data directory: ${messageOf(cause)}. The level cannot rise until this succeeds; ${fileErrorAdvice(cause, 'check the disk')}`;
        throw new RingraftError('BUSY', message, { cause });
      }
    }
    return { level: newestFeatureLevel, prepared: directoryLevel.current };
  }

  /**
   * Rejects a new replica on a node whose feature level is too low, since a replica receives every record of its shard.
   * The level that this node's directory is marked for may already be active, even if the local map does not show it
   * yet.
   */
  private checkNodeFeatureLevel(node: string, supportedLevel = lowestServedLevel): void {
    const { current } = this.deps.directoryLevel;
    if (supportedLevel >= current) return;
    const message = `${node} supports only feature level ${supportedLevel}, but the data of this cluster may require level ${current}; upgrade ${node}`;
    throw new RingraftError('CONFIG', message);
  }

  private requireGroup(shardId: number): RaftGroup {
    const group = this.deps.groups.get(shardId as ShardId);
    if (group === undefined) throw new RingraftError('WRONG_SHARD', `this node has no replica of shard ${shardId}`);
    return group;
  }

  private transferLeader(shardId: number, targetNode: string): void {
    const group = this.requireGroup(shardId);
    const target = group.voterOn(targetNode as NodeId);
    if (target === noReplica)
      throw new RingraftError(
        'BAD_REQUEST',
        `node ${targetNode} has no voting replica of shard ${shardId}; choose a node that kvctl shard info ${shardId} lists`,
      );
    const slowDisk = this.deps.slowDisks().find(({ nodeId }) => nodeId === targetNode);
    if (slowDisk !== undefined && group.raft.isLeader) {
      throw new RingraftError(
        'BUSY',
        `cannot transfer leadership to a node with a slow disk. ${slowDiskMessage(targetNode, slowDisk)}. Choose another node, or retry when the disk is fast again`,
      );
    }
    const transferResult = group.raft.transferLeadership(target, this.deps.clock.nowMs());
    this.deps.groups.markForTurn(group);
    if (transferResult === 'notLeader') {
      const leader = group.leaderNode;
      throw new RingraftError(
        'NOT_LEADER',
        `this node does not lead shard ${shardId}; its leader is ${leader ?? 'unknown'}`,
        { fields: { leader } },
      );
    }
    if (transferResult === 'changeInFlight')
      throw new RingraftError('BUSY', 'the membership of the shard is changing; retry shortly');
    if (transferResult === 'notVoter')
      throw new RingraftError(
        'BAD_REQUEST',
        `the replica on ${targetNode} is not a voting member of the shard, so it cannot lead`,
      );
  }
}
