/** Sends the requests of `Admin`. The tasks that combine them are in `admin-tasks`. */

import {
  type Clock,
  checkArgument,
  hasCode,
  isNodeId,
  isRingraftError,
  messageOf,
  type NodeId,
  noResponseCodes,
  notInClusterError,
  optionKinds,
  pause,
  RingraftError,
  systemShardId,
  withUnknownOutcome,
} from '../../base/index.js';
import { type Admin, CallDeadline, checkedTimeoutMs } from '../../protocol/calls/index.js';
import { ClusterHealth, isVoting, type SurveyedNode } from '../../protocol/health/index.js';
import type { Bus, BusMessage } from '../../protocol/transport/index.js';
import { type Inbox, isNoResponders } from '../../protocol/transport/index.js';
import {
  type AdminRequest,
  type AdminResponse,
  adminEntryOf,
  adminSubject,
  type BackupAnswer,
  type BackupRequest,
  decodeCheckpointChunk,
  type InspectedSource,
  type ListedLeases,
  type ManagerAnswer,
  type ManagerRequest,
  type Mirroring,
  type NodeComparisons,
  type NodeStatus,
  type NodeTraffic,
  type RecoveryAnswer,
  type RecoveryRequest,
  type ScanSnapshotAnswer,
  type ScanSnapshotRequest,
  type ShardStatus,
} from '../../protocol/wire/index.js';
import { type MapSource, parseResponse } from '../cluster-map/map-source.js';
import { ManagerCall } from './manager-call.js';

const pollIntervalMs = 25;
/** Timeout of one leadership transfer request, and the interval at which the request is repeated. */
const transferAttemptMs = 1000;

const asNodeId = (text: string): NodeId => {
  if (!isNodeId(text)) throw new RingraftError('BAD_REQUEST', `invalid node id ${JSON.stringify(text)}`);
  return text;
};

function withField<Field extends string>(response: AdminResponse, field: Field, nodeId: string) {
  if (field in response) return response as Extract<AdminResponse, Record<Field, unknown>>;
  const message = `unexpected response from node ${nodeId}; check that the client and the node run compatible releases`;
  throw new RingraftError('BAD_REQUEST', message);
}

type AdminRequestsDeps = {
  readonly cluster: string;
  readonly bus: Pick<Bus, 'hasSingleServer'>;
  readonly inbox: Inbox;
  readonly clock: Clock;
  readonly maps: MapSource;
  /** 8 random bytes as a latin1 string. */
  readonly clientId: string;
  /** The default timeout of a request. */
  readonly timeoutMs: number;
  readonly checkOpen: () => void;
};

export class AdminRequests implements Admin {
  private commandCount = 0;

  constructor(private readonly deps: AdminRequestsDeps) {}

  get hasSingleServer(): boolean {
    return this.deps.bus.hasSingleServer === true;
  }

  /** Begins a call, and returns its timeout. Throws CLOSED or BAD_REQUEST. */
  private begin(timeoutMs = this.deps.timeoutMs): number {
    this.deps.checkOpen();
    return checkedTimeoutMs(timeoutMs);
  }

  async nodeStatus(nodeId: string, timeoutMs?: number, shardId?: number): Promise<NodeStatus> {
    return this.fetchStatus(nodeId, this.begin(timeoutMs), shardId);
  }

  private async fetchStatus(nodeId: string, timeoutMs: number, shardId?: number): Promise<NodeStatus> {
    const request: AdminRequest = { op: 'status', withVoters: true, ...(shardId !== undefined && { shardId }) };
    const { message, server } = await this.askThroughAnyServer(asNodeId(nodeId), request, timeoutMs);
    const { status } = withField(parseResponse<AdminResponse>(message), 'status', nodeId);
    return server === undefined ? status : { ...status, seenThrough: server };
  }

  async comparisons(
    nodeId: string,
    timeoutMs?: number,
    order: readonly number[] = [],
    leaderlessOrder: readonly number[] = [],
  ): Promise<NodeComparisons> {
    const request: AdminRequest = {
      op: 'comparisons',
      ...(order.length === 0 ? {} : { order }),
      ...(leaderlessOrder.length === 0 ? {} : { leaderlessOrder }),
    };
    return this.query(nodeId, request, 'comparisons', this.begin(timeoutMs));
  }

  async leases(nodeId: string, bucket: number, givenTimeoutMs?: number): Promise<ListedLeases> {
    const timeoutMs = this.begin(givenTimeoutMs);
    const pages: ListedLeases[] = [];
    for (;;) {
      const after = pages.at(-1)?.last;
      const response = await this.query(nodeId, { op: 'leases', bucket, ...(after && { after }) }, 'leases', timeoutMs);
      pages.push(response);
      if (response.last === undefined) return { leases: pages.flatMap(({ leases }) => leases), more: response.more };
    }
  }

  async inspectSource(nodeId: string, { from, bucket }: Mirroring, timeoutMs?: number): Promise<InspectedSource> {
    return this.query(nodeId, { op: 'inspectSource', from, bucket }, 'source', this.begin(timeoutMs));
  }

  async metrics(nodeId: string, timeoutMs?: number): Promise<string> {
    return (await this.query(nodeId, { op: 'metrics' }, 'metrics', this.begin(timeoutMs))).metrics;
  }

  async traffic(nodeId: string, timeoutMs?: number): Promise<NodeTraffic> {
    return (await this.query(nodeId, { op: 'traffic' }, 'traffic', this.begin(timeoutMs))).traffic;
  }

  async mapEpoch(nodeId: string, timeoutMs?: number): Promise<number> {
    return (await this.query(nodeId, { op: 'map' }, 'map', this.begin(timeoutMs))).map.epoch;
  }

  async askForBackup(nodeId: string, request: BackupRequest, timeoutMs?: number): Promise<BackupAnswer> {
    const message = await this.send(asNodeId(nodeId), request, this.begin(timeoutMs));
    return decodeCheckpointChunk(message.payload) ?? parseResponse<BackupAnswer>(message);
  }

  async scanSnapshot(nodeId: string, request: ScanSnapshotRequest, timeoutMs: number): Promise<ScanSnapshotAnswer> {
    return parseResponse<ScanSnapshotAnswer>(await this.send(asNodeId(nodeId), request, timeoutMs));
  }

  async askForRecovery(nodeId: string, request: RecoveryRequest, givenTimeoutMs?: number): Promise<RecoveryAnswer> {
    const timeoutMs = this.begin(givenTimeoutMs);
    const id = asNodeId(nodeId);
    if (request.step !== 'map') return parseResponse<RecoveryAnswer>(await this.send(id, request, timeoutMs));
    return parseResponse<RecoveryAnswer>((await this.askThroughAnyServer(id, request, timeoutMs)).message);
  }

  /** Sends a request whose response must have `field`. */
  private async query<Field extends string>(
    nodeId: string,
    request: AdminRequest,
    field: Field,
    timeoutMs: number,
  ): Promise<Extract<AdminResponse, Record<Field, unknown>>> {
    return withField(await this.requestAdmin(asNodeId(nodeId), request, timeoutMs), field, nodeId);
  }

  private async requestAdmin(nodeId: NodeId, request: AdminRequest, timeoutMs: number): Promise<AdminResponse> {
    return parseResponse<AdminResponse>(await this.send(nodeId, request, timeoutMs));
  }

  private send(nodeId: NodeId, request: AdminRequest, timeoutMs: number): Promise<BusMessage> {
    const isCommand = adminEntryOf(request.op)?.isCommand === true;
    return this.sendBy(nodeId, request, (...args) => this.deps.inbox.requestInParts(...args, timeoutMs, isCommand));
  }

  private askThroughAnyServer(nodeId: NodeId, request: AdminRequest, timeoutMs: number) {
    return this.sendBy(nodeId, request, (...args) => this.deps.inbox.askThroughAnyServer(...args, timeoutMs));
  }

  private async sendBy<Response>(
    nodeId: NodeId,
    request: AdminRequest,
    send: (subject: string, payload: Buffer) => Promise<Response>,
  ): Promise<Response> {
    const subject = this.deps.inbox.route(adminSubject(this.deps.cluster, nodeId));
    try {
      return await send(subject, Buffer.from(JSON.stringify(request)));
    } catch (error) {
      if (!isNoResponders(error)) throw error;
      const message = `node ${nodeId} of cluster ${this.deps.cluster} is not running or not connected to NATS (no responders on ${subject})`;
      throw new RingraftError('UNREACHABLE', message, { cause: error, fields: { subject, nodeId } });
    }
  }

  async manage(request: ManagerRequest, givenTimeoutMs?: number): Promise<ManagerAnswer> {
    checkArgument('a request to the manager', request, optionKinds.object);
    const timeoutMs = this.begin(givenTimeoutMs);
    const { cluster, inbox, clock } = this.deps;
    const newCommandId = (): string =>
      `${Buffer.from(this.deps.clientId, 'latin1').toString('hex')}-${++this.commandCount}`;
    return new ManagerCall({ cluster, inbox, clock, newCommandId }, request).run(timeoutMs);
  }

  /**
   * Tells the node to discard its replica of the shard and start a new one. Resolves once the rebuild has started.
   * Rejects with NO_QUORUM if the other caught-up replicas are not a majority, and with WRONG_SHARD if there is no such shard or
   * replica.
   */
  async rebuildReplica(shard: number, node: string, givenTimeoutMs?: number): Promise<void> {
    checkArgument('shardId', shard, optionKinds.number);
    const timeoutMs = this.begin(givenTimeoutMs);
    const nodeId = asNodeId(node);
    const deadline = new CallDeadline(this.deps.clock, timeoutMs);
    const { map } = await this.deps.maps.fetch(timeoutMs);
    const mapShard = map.shards.find(({ id }) => id === shard);
    if (mapShard === undefined) throw notInClusterError(this.deps.cluster, 'shard', shard);
    const { replicas } = mapShard;
    if (!replicas.some((replica) => replica.nodeId === nodeId)) {
      throw new RingraftError('WRONG_SHARD', `node ${nodeId} holds no replica of shard ${shard}`);
    }
    // A silent node must leave time for the command.
    const surveyMs = deadline.nextStepMs() / 2;
    const nodes = await Promise.all(
      replicas.map((replica) => this.fetchNodeStateAndStatus(replica.nodeId, shard, surveyMs)),
    );
    const { excluded = [] } = new ClusterHealth({ ...map, shards: [mapShard] }, nodes).shards[0] ?? {};
    // A voter counts during an election too: the rebuild then waits for the new leader.
    const unfitNodes = excluded.filter(({ reason }) => reason.type !== 'leaderUnknown').map(({ node }) => node);
    const isVoter = ({ status }: SurveyedNode): boolean =>
      status?.shards.some((replica) => replica.shardId === shard && isVoting(replica)) === true;
    const voterCount = nodes.filter(
      (peer) => peer.id !== nodeId && isVoter(peer) && !unfitNodes.includes(peer.id),
    ).length;
    if (2 * voterCount <= replicas.length) {
      const advice = replicas.length > 1 ? '; start the other nodes and let them catch up' : '';
      const message = `cannot rebuild the replica of shard ${shard} on node ${nodeId}: the caught-up voters on other nodes (${voterCount} of ${replicas.length} replicas) are not a majority${advice}`;
      throw new RingraftError('NO_QUORUM', message);
    }
    await this.requestAdmin(nodeId, { op: 'rebuildReplica', shardId: shard }, deadline.nextStepMs());
  }

  private async fetchNodeStateAndStatus(id: NodeId, shard: number, timeoutMs: number): Promise<SurveyedNode> {
    try {
      return { id, state: 'up', status: await this.fetchStatus(id, timeoutMs, shard) };
    } catch (error) {
      if (isRingraftError(error, 'UNREACHABLE')) return { id, state: 'down', status: undefined };
      if (isRingraftError(error, 'TIMEOUT')) return { id, state: 'silent', status: undefined };
      throw error;
    }
  }

  /**
   * Resolves once `toNode` leads the shard. After the timeout it rejects with TIMEOUT (`happened: 'unknown'`) if the
   * transfer may have started, and otherwise with what prevented it: BUSY or NO_LEADER.
   */
  async transferLeader(shard: number, toNode: string, givenTimeoutMs?: number): Promise<void> {
    checkArgument('shardId', shard, optionKinds.number);
    const timeoutMs = this.begin(givenTimeoutMs);
    const target = asNodeId(toNode);
    const deadline = new CallDeadline(this.deps.clock, timeoutMs);
    let hasStarted = false;
    let isUncertain = false;
    let nextRequestMs = 0;
    let refusal: RingraftError | undefined;
    for (;;) {
      const remainingMs = deadline.deadlineMs - this.deps.clock.nowMs();
      if (remainingMs <= 0)
        throw hasStarted || isUncertain
          ? transferTimeoutError(target, shard, timeoutMs)
          : transferNotStartedError(shard, timeoutMs, refusal);
      try {
        const replica = await this.fetchReplicaStatus(target, shard, remainingMs);
        if (replica?.role === 'leader') return;
        if (!hasStarted || this.deps.clock.nowMs() >= nextRequestMs) {
          const outcome = await this.beginTransfer(shard, target, replica, deadline);
          isUncertain ||= outcome?.happened === 'unknown';
          hasStarted ||= outcome === undefined;
          // An attempt that the deadline cut short says less than the refusal before it.
          if (refusal === undefined || deadline.hasTimeFor(pollIntervalMs)) refusal = outcome;
          // Request it again later: the transfer may be aborted, or the target may have handed leadership back between
          // two polls.
          nextRequestMs = this.deps.clock.nowMs() + transferAttemptMs;
        }
      } catch (error) {
        // The deadline passed during a request. The earlier results give a more useful error than this timeout.
        const isLate = isRingraftError(error, 'TIMEOUT') && (hasStarted || refusal !== undefined);
        if (!isLate) throw hasStarted || isUncertain ? withUnknownOutcome(error, 'the transfer was requested') : error;
      }
      await pause(this.deps.clock, pollIntervalMs);
    }
  }

  private async fetchReplicaStatus(nodeId: NodeId, shard: number, timeoutMs: number): Promise<ShardStatus | undefined> {
    const { shards } = await this.fetchStatus(nodeId, timeoutMs, shard);
    return shards.find(({ shardId }) => shardId === shard);
  }

  /** Returns undefined if the shard's leader accepted the request, and otherwise the transient error. */
  private async beginTransfer(
    shard: number,
    target: NodeId,
    replica: ShardStatus | undefined,
    deadline: CallDeadline,
  ): Promise<RingraftError | undefined> {
    try {
      const leader =
        shard === systemShardId ? replica?.leaderNode : await this.fetchLeader(shard, deadline.nextStepMs());
      if (shard === systemShardId && replica === undefined) {
        throw new RingraftError('BAD_REQUEST', `node ${target} holds no replica of the system shard`);
      }
      if (leader === null || leader === undefined) return new RingraftError('NO_LEADER', 'no leader is known');
      const request = { op: 'transferLeader', shardId: shard, to: target } as const;
      await this.requestAdmin(leader, request, Math.min(deadline.nextStepMs(), transferAttemptMs));
      return undefined;
    } catch (error) {
      if (hasCode(error, noResponseCodes, 'NOT_LEADER', 'NO_LEADER', 'BUSY')) return error;
      throw error;
    }
  }

  /**
   * The leader of a data shard; null if the responding node knows of none. The system shard is not supported, because
   * the map response omits its leader.
   */
  private async fetchLeader(shard: number, timeoutMs: number): Promise<NodeId | null | undefined> {
    const { map, leaders } = await this.deps.maps.fetch(timeoutMs);
    const index = map.shards.findIndex(({ id }) => id === shard);
    if (index < 0) throw notInClusterError(this.deps.cluster, 'shard', shard);
    return leaders[index];
  }
}

const transferTimeoutError = (target: NodeId, shard: number, timeoutMs: number): RingraftError =>
  new RingraftError(
    'TIMEOUT',
    `node ${target} did not become the leader of shard ${shard} in ${timeoutMs} ms; check that it is running and has caught up, and try again`,
    {
      happened: 'unknown',
    },
  );

function transferNotStartedError(shard: number, timeoutMs: number, refusal: unknown): RingraftError {
  if (isRingraftError(refusal, 'BUSY')) return refusal;
  const message = `no leader of shard ${shard} accepted the transfer within ${timeoutMs} ms: ${messageOf(refusal)}`;
  return new RingraftError('NO_LEADER', message, { cause: refusal });
}
