/** Serves this node's admin subject. Requests are JSON, and so are the responses that carry no keys or values. */

import {
  assertNever,
  type BucketId,
  type Clock,
  firstFeatureLevel,
  isRingraftError,
  messageOf,
  type NodeId,
  newestFeatureLevel,
  noReplica,
  orderedPrefix,
  type ReplicaId,
  RingraftError,
  type ShardId,
  supports,
} from '../../../base/index.js';
import { metricsText } from '../../../protocol/metrics/index.js';
import type { Bus, BusMessage, BusSubscription } from '../../../protocol/transport/index.js';
import {
  type AdminAnswer,
  type AdminRequest,
  adminSubject,
  type ChangesAnswer,
  encodeAnswer,
  encodeChangesAnswer,
  encodeCopyPiece,
  errorAnswer,
  type FollowedMirror,
  type InspectedSource,
  joiningParts,
  type Mirroring,
  type NodeLevel,
  type NodeStatus,
  type NodeTraffic,
  noClaim,
  type RecoveryAnswer,
  type RecoveryRequest,
  reservedForMembers,
  slowDiskWords,
} from '../../../protocol/wire/index.js';
import type { StateMachine } from '../../../storage/state-machine/index.js';
import type { BackupServer } from '../backups/backup-server.js';
import type { ScanSnapshots } from '../backups/scan-snapshots.js';
import type { ChangeServer } from '../changes/change-server.js';
import type { Comparisons } from '../digests/comparisons.js';
import { digestAnswer } from '../digests/digest-responses.js';
import type { SlowDiskOf } from '../disks/slow-disk.js';
import type { Group } from '../groups/group.js';
import type { RaftGroups } from '../groups/groups.js';
import type { HostOptions } from '../groups/options.js';
import type { LeaseKeeper } from '../leases/lease-keeper.js';
import type { LocalMap } from '../map/local-map.js';
import type { DirectoryLevel } from '../replicas/directory-level.js';
import { takeInLearner } from '../replicas/membership.js';
import type { Replicas } from '../replicas/replicas.js';
import { parseAdminRequest } from './admin-requests.js';
import { withoutVoters } from './status.js';
import type { SystemShard } from './system-shard.js';

export type AdminServerParts = {
  readonly bus: Bus;
  readonly clock: Clock;
  readonly options: HostOptions;
  readonly maps: LocalMap;
  readonly directoryLevel: DirectoryLevel;
  readonly groups: RaftGroups;
  readonly replicas: Replicas;
  readonly system: SystemShard;
  readonly store: Pick<StateMachine, 'digests' | 'damage'>;
  readonly comparisons: Pick<Comparisons, 'tell'>;
  /** Reports and starts comparisons of leaderless replicas, as `comparisons.tell` does for Raft shards. */
  readonly compareLeaderless: Comparisons['tell'];
  /** Called when the local replica's digest differs from the majority's. See `StateDamage`. */
  readonly onOutvoted: (group: Group, index: number, mayGo: boolean) => void;
  readonly backups: Pick<BackupServer, 'answer'>;
  readonly scanSnapshots: Pick<ScanSnapshots, 'answer'>;
  readonly changes: Pick<ChangeServer, 'ask'>;
  readonly leases: Pick<LeaseKeeper, 'list'>;
  readonly slowDisks: () => readonly SlowDiskOf[];
  /** Returns the node's status. With `only`, it lists that shard alone, in detail. */
  readonly status: (only?: ShardId) => NodeStatus;
  readonly traffic: () => NodeTraffic;
  readonly mirrors: () => NodeMirrors | undefined;
  readonly recovery: () => NodeRecovery | undefined;
};

/** Handles this node's steps of a forced recovery. */
export type NodeRecovery = { answer(request: RecoveryRequest): Promise<RecoveryAnswer> };

/** The component that replicates source buckets into their mirrors. */
export type NodeMirrors = {
  readonly status: readonly FollowedMirror[];
  inspect(source: Mirroring): Promise<InspectedSource>;
};

/** Whether the request changes a node, and only other nodes send it. */
const isBetweenNodes = (request: AdminRequest): boolean =>
  ['replaceReplica', 'hostReplica', 'outvoted'].includes(request.op) ||
  (request.op === 'featureLevel' && request.prepare !== undefined);

export class AdminServer {
  private subscription: BusSubscription | undefined;

  constructor(private readonly parts: AdminServerParts) {}

  start(): void {
    const { bus, options } = this.parts;
    const receive = ({ payload, replyTo, isFromOutside }: BusMessage): void => {
      void this.answer(payload, isFromOutside).then((answer) => {
        if (replyTo === undefined) return;
        for (const part of this.encode(answer)) bus.publish('client', replyTo, part);
      });
    };
    this.subscription = bus.subscribe('client', adminSubject(options.cluster, options.nodeId), joiningParts(receive));
  }

  stop(): void {
    this.subscription?.unsubscribe();
  }

  private encode(answer: AdminAnswer | ChangesAnswer): readonly Buffer[] {
    const { maxPayloadBytes } = this.parts.bus;
    if ('lines' in answer) return [encodeCopyPiece(answer.piece, answer.lines)];
    if (!('notLed' in answer)) return encodeAnswer(answer, maxPayloadBytes, 'request one shard at a time');
    const bytes = encodeChangesAnswer(answer);
    if (bytes.length <= maxPayloadBytes) return [bytes];
    const error = new RingraftError(
      'TOO_LARGE',
      'a version of a key does not fit into a NATS message; raise max_payload on every nats-server',
    );
    return [Buffer.from(JSON.stringify(errorAnswer(error)))];
  }

  private async answer(payload: Buffer, isFromOutside = false): Promise<AdminAnswer | ChangesAnswer> {
    try {
      const request = parseAdminRequest(payload);
      if (isFromOutside && isBetweenNodes(request)) throw reservedForMembers(request.op);
      return await this.execute(request);
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      return errorAnswer(error);
    }
  }

  private async execute(request: AdminRequest): Promise<AdminAnswer | ChangesAnswer> {
    switch (request.op) {
      case 'status': {
        const status = this.parts.status(request.shardId as ShardId | undefined);
        return { status: request.withVoters === true ? status : withoutVoters(status) };
      }
      case 'metrics':
        return { metrics: await metricsText([this.parts.status()]) };
      case 'traffic':
        return { traffic: this.parts.traffic() };
      case 'transferLeader':
        this.transferLeader(request.shardId, request.to);
        return { done: true };
      case 'replaceReplica': {
        const group = this.group(request.shardId);
        // The leader's node is up but its replica is gone. A quiescent group would otherwise wait for that leader
        // forever.
        if (group.leaderNode === request.nodeId) group.raft.leaderUnreachable(this.parts.clock.nowMs());
        try {
          this.checkLevel(request.nodeId, request.level);
          const shard = this.parts.maps.shard(group.shardId);
          takeInLearner(group, shard, request.nodeId as NodeId, request.newReplicaId as ReplicaId);
        } finally {
          this.parts.groups.mark(group);
        }
        return { member: request.newReplicaId, level: this.parts.directoryLevel.current };
      }
      case 'rebuildReplica':
        this.parts.replicas.rebuild(request.shardId as ShardId, 'requested by an administrator');
        return { done: true };
      case 'digest': {
        const { shardId, index, isWhole = false } = request;
        return { digest: digestAnswer(this.parts.store, this.group(shardId), index, isWhole) };
      }
      case 'outvoted': {
        const group = this.group(request.shardId);
        if (group.replicaId === request.replicaId) this.parts.onOutvoted(group, request.index, request.mayGo);
        return { done: true };
      }
      case 'comparisons': {
        const { order = [], leaderlessOrder = [] } = request;
        const led = this.parts.comparisons.tell(order as readonly ShardId[]);
        return { ...led, leaderless: this.parts.compareLeaderless(leaderlessOrder as readonly ShardId[]) };
      }
      case 'hold':
      case 'cut':
      case 'copies':
      case 'copyPart':
      case 'mergedKeys':
      case 'letGo':
        return this.parts.backups.answer(request);
      case 'scanSnapshot':
        return this.parts.scanSnapshots.answer(request);
      case 'leases':
        return this.parts.leases.list(request.bucket as BucketId, request.after ?? undefined);
      case 'versions':
        return this.versions(request);
      case 'inspectSource':
        return this.parts.mirrors()?.inspect(request) ?? { source: null, problem: 'the node is still starting' };
      case 'recovery':
        return (
          this.parts.recovery()?.answer(request) ??
          Promise.reject(new RingraftError('BUSY', 'the node is still starting; retry shortly'))
        );
      case 'hostReplica':
        this.parts.replicas.accept(request);
        return { done: true };
      case 'map':
        return request.onlyOldReleases === true ? { done: true } : { map: this.parts.maps.current };
      case 'founding':
        return {
          founding: this.parts.maps.isFounded || this.parts.system.hasRecords ? 'established' : 'founding',
          clusterId: this.parts.maps.clusterId,
        };
      case 'featureLevel':
        return this.prepare(request.prepare ?? firstFeatureLevel);
      default:
        return assertNever(request, 'admin request');
    }
  }

  private versions(request: Extract<AdminRequest, { readonly op: 'versions' }>): Promise<ChangesAnswer> {
    const { shardId, bucket: bucketId, ringTag, after, maxCount } = request;
    const retained = { retainedUpTo: Number.MAX_SAFE_INTEGER, isNewestOnly: false, withoutValues: false };
    const asked = {
      shards: [shardId],
      since: [],
      waitMs: 0,
      isFresh: true,
      removals: false,
      isOver: false,
      bucketId,
      prefix: orderedPrefix(ringTag),
      versions: { ...noClaim, ...retained, after, maxCount },
    };
    return new Promise((resolve) => this.parts.changes.ask(asked, resolve));
  }

  /** Marks the data directory for a feature level if this node supports it. This is a step of a rolling upgrade. */
  private async prepare(wanted: number): Promise<NodeLevel> {
    const { directoryLevel, options } = this.parts;
    const { highestLevel: level = newestFeatureLevel } = options;
    if (wanted <= level && wanted > directoryLevel.current) {
      await this.mark(wanted).catch((cause: unknown) => {
        const message = `cannot record feature level ${wanted} in the data directory: ${messageOf(cause)}. The level cannot rise until this succeeds; check the disk`;
        throw new RingraftError('BUSY', message, { cause });
      });
    }
    return { level, prepared: directoryLevel.current };
  }

  /** A node is not prepared for scoped subjects until it would listen on them even after a crash. */
  private async mark(level: number): Promise<void> {
    const { directoryLevel, maps } = this.parts;
    if (supports(level, 'scopedSubjects')) {
      if (maps.clusterId === undefined) return;
      await directoryLevel.recordClusterId(maps.clusterId);
    }
    await directoryLevel.raise(level);
  }

  /**
   * Rejects a new replica on a node whose feature level is too low, since a replica receives every record of its shard.
   * The level that this node's directory is marked for may already be active, even if the local map does not show it
   * yet.
   */
  private checkLevel(node: string, speaks = firstFeatureLevel): void {
    const { current } = this.parts.directoryLevel;
    if (speaks >= current) return;
    const message = `${node} supports only feature level ${speaks}, but the data of this cluster may require level ${current}; upgrade ${node}`;
    throw new RingraftError('CONFIG', message);
  }

  private group(shard: number): Group {
    const group = this.parts.groups.get(shard as ShardId);
    if (group === undefined) throw new RingraftError('WRONG_SHARD', `this node has no replica of shard ${shard}`);
    return group;
  }

  private transferLeader(shard: number, to: string): void {
    const group = this.group(shard);
    const target = group.voterOn(to as NodeId);
    if (target === noReplica)
      throw new RingraftError(
        'BAD_REQUEST',
        `node ${to} has no voting replica of shard ${shard}; choose a node that kvctl shard info ${shard} lists`,
      );
    const slow = this.parts.slowDisks().find(({ nodeId }) => nodeId === to);
    if (slow !== undefined && group.raft.isLeader) {
      throw new RingraftError(
        'BUSY',
        `cannot transfer leadership to a node with a slow disk. ${slowDiskWords(to, slow)}. Choose another node, or retry when the disk is fast again`,
      );
    }
    const started = group.raft.transferLeadership(target, this.parts.clock.nowMs());
    this.parts.groups.mark(group);
    if (started === 'notLeader') {
      const leader = group.leaderNode;
      throw new RingraftError(
        'NOT_LEADER',
        `this node does not lead shard ${shard}; its leader is ${leader ?? 'unknown'}`,
        { fields: { leader } },
      );
    }
    if (started === 'changeInFlight')
      throw new RingraftError('BUSY', 'the membership of the shard is changing; retry shortly');
    if (started === 'notVoter')
      throw new RingraftError(
        'BAD_REQUEST',
        `the replica on ${to} is not a voting member of the shard, so it cannot lead`,
      );
  }
}
