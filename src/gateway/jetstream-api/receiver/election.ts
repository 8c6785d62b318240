/**
 * Chooses the one node that receives JetStream writes, so that those of a connection keep their order
 * (docs/internals/jetstream.md, "The receiver of JetStream writes").
 *
 * Every node polls the subject of the receivers, and becomes one if none responds. That needs no majority, so each side of
 * a partition has a receiver. Two receivers are safe, because a shard's log accepts only the higher epoch (tenure.ts).
 */
import { emptyBytes, type NodeId, pause, RingraftError, type Timer } from '../../../base/index.js';
import { leaderRankOf } from '../../../protocol/ring/index.js';
import type { BusMessage, BusRuntime, BusSubscription, LeafPort } from '../../../protocol/transport/index.js';
import {
  allowsOneReceiver,
  type ClusterMap,
  leadingNodeOf,
  successorOf,
  writeReceiverSubject,
} from '../../../protocol/wire/index.js';
import type { Reception } from '../../reception/index.js';
import { HandOver } from './hand-over.js';
import { WriteIntake, type WriteSink } from './intake.js';
import { areRivals, decodeReceiverMessage, encodeReceiverMessage, outranks, type ReceiverReport } from './messages.js';
import { Standby } from './standby.js';
import { type ReceivedWrite, WriteBuffer } from './write-buffer.js';
import type { WriteSubjects } from './write-subjects.js';

export type ReceiverElectionDeps = Pick<BusRuntime, 'bus' | 'clock' | 'logger'> & {
  readonly cluster: string;
  readonly nodeId: NodeId;
  readonly map: () => ClusterMap;
  readonly leaf: LeafPort | undefined;
  readonly reception: Reception;
  readonly subjects: WriteSubjects;
  readonly sink: WriteSink;
  /** The limit of the writes that wait for a change of the receiver. */
  readonly maxBytes: number;
};

/** This node's part in the election. Each role but `follower` has the intake of one tenure, which has phases of its own. */
type Role =
  /** The node polls, and stands by if the receiver names it as its successor. */
  | { readonly type: 'follower' }
  /** The node has claimed the role or accepted an invitation. It is not yet in the queue group, and reports no epoch. */
  | { readonly type: 'joining'; readonly intake: WriteIntake }
  /** The node has joined the queue group, and responds to polls with its epoch. */
  | {
      readonly type: 'announced';
      readonly intake: WriteIntake;
      readonly pollSubscription: BusSubscription;
      readonly joinedMs: number;
    }
  /** The node stops without a successor. It responds to no poll, and takes the writes that NATS has already sent. */
  | { readonly type: 'leaving'; readonly intake: WriteIntake };

/**
 * Whether this node also executes writes in no order, beside other nodes. That is independent of the role, because a node
 * goes on doing so until the first receiver executes.
 */
type Mode =
  | { readonly type: 'every-node'; readonly subscription: BusSubscription }
  /** Other nodes may still be in the queue group before `orderedFromTick`. */
  | { readonly type: 'one-receiver'; readonly orderedFromTick: number };

/** The times below are counted in ticks, so that a pause of this process is not taken for another's silence. */
const tickMs = 250;
/** A failover fails writes, so a receiver may be silent for 2 s, unless its Raft groups have given it up too. */
const receiverTimeoutTicks = 9;
const frozenReceiverTimeoutTicks = 5;
/** The time in which all other nodes leave the queue group to the first receiver. */
const queueGroupLeaveTicks = 4;
/** While every node receives, a node looks for the first receiver this often. */
const firstReceiverPollMs = 20;
const maxRank = 8;
const maxBufferedMs = 5000;

const takeoverError = new RingraftError(
  'NO_LEADER',
  'another node is taking over the JetStream writes; retry the write',
);

/** Lower is nearer to where the settings want leaders. */
function leaderRankOfNode({ nodes, settings }: ClusterMap, id: NodeId): number {
  const node = nodes.find((candidate) => candidate.id === id);
  return node === undefined ? Number.POSITIVE_INFINITY : leaderRankOf(node, settings);
}

/** The receiver needs the order for each poll of each node. */
const preferencesByMap = new WeakMap<ClusterMap, readonly NodeId[]>();

function nodesByPreference(map: ClusterMap): readonly NodeId[] {
  let preference = preferencesByMap.get(map);
  if (preference === undefined) {
    const { nodes, settings } = map;
    const rankedNodes = nodes.toSorted((a, b) => leaderRankOf(a, settings) - leaderRankOf(b, settings));
    const ids = [leadingNodeOf(map) ?? [], successorOf(map) ?? [], rankedNodes.map(({ id }) => id)].flat();
    preference = [...new Set(ids)];
    preferencesByMap.set(map, preference);
  }
  return preference;
}

/** Hand-overs tell receivers apart by their epochs, so each node uses the numbers of one remainder. */
function ownEpochFrom(minEpoch: number, { nodes }: ClusterMap, nodeId: NodeId): number {
  const modulus = nodes.length + 1;
  return Math.ceil(minEpoch / modulus) * modulus + nodes.findIndex(({ id }) => id === nodeId) + 1;
}

/** Executes writes in no order, beside other nodes. */
export function receiveOnEveryNode(
  { subjects, reception, sink }: Pick<ReceiverElectionDeps, 'subjects' | 'reception' | 'sink'>,
  excludedSubjects: readonly string[] = [],
): BusSubscription {
  const execute = (message: BusMessage): void => sink.execute(message, undefined);
  return subjects.subscribeAll((subject, queue) => {
    const [pattern, handle] = subjects.widenToSuperset(subject, execute);
    return excludedSubjects.includes(subject) ? undefined : reception.subscribe('every-node', pattern, queue, handle);
  });
}

export class ReceiverElection {
  private readonly writeBuffer: WriteBuffer;
  private readonly standby: Standby;
  private readonly handOver: HandOver;
  private readonly inbox: string;
  private readonly responseSubscription: BusSubscription;
  private role: Role = { type: 'follower' };
  private mode: Mode = { type: 'one-receiver', orderedFromTick: 0 };
  /** The successor in a hand-over that has begun. The hand-over may outlast the role in which it began. */
  private invitedSuccessor: NodeId | undefined;
  /** The changes of role in progress. */
  private readonly pendingRoleChanges = new Set<Promise<void>>();
  private isStopping = false;

  /** The last report of another receiver. */
  private receiver: ReceiverReport | undefined;
  /** For the subjects that this node serves and the receiver does not, as during a change of the configuration. */
  private uncoveredSubjects: { readonly excludedSubjects: string; readonly subscription: BusSubscription } | undefined;
  /** The nodes that could take over, with the tick and the reply subject of their last poll. */
  private readonly candidates = new Map<NodeId, { readonly tick: number; readonly inbox: string }>();
  private highestEpoch = 0;
  private lastContactTick = 0;
  private isAwaitingServer = false;

  private ticks = 0;
  private lastTickMs: number;
  private pausedSinceMs: number | undefined;
  private timer: Timer | undefined;

  constructor(private readonly deps: ReceiverElectionDeps) {
    const { bus, clock, sink, maxBytes } = deps;
    this.writeBuffer = new WriteBuffer(maxBytes, (message, error) => sink.refuse(message, error));
    this.standby = new Standby({
      ...deps,
      bufferWrite: (message) => this.bufferWrite(message),
      probe: () => this.send(emptyBytes),
    });
    this.handOver = new HandOver({ ...deps, onInvite: (receiver, epoch) => this.onInvite(receiver, epoch) });
    this.inbox = bus.newInbox();
    this.responseSubscription = bus.subscribe('client', this.inbox, (message) => this.onResponse(message));
    bus.onConnectionChange((lane, isConnected) => {
      if (lane === 'client' && isConnected) this.onReconnect();
    });
    this.lastTickMs = clock.nowMs();
    this.tick();
  }

  private get intake(): WriteIntake | undefined {
    return this.role.type === 'follower' ? undefined : this.role.intake;
  }

  get isReceiver(): boolean {
    return this.intake?.phase === 'executing';
  }

  /** Includes both nodes of a hand-over. */
  get getsWrites(): boolean {
    return this.role.type !== 'follower';
  }

  onMap(): void {
    if (this.role.type === 'follower' && this.isLeafMoving) void this.standby.standDown();
    // A new cluster's first writes follow closely on the map that allows one receiver.
    if (this.mode.type === 'every-node' && !this.isStopping && allowsOneReceiver(this.deps.map())) this.pollReceivers();
  }

  private onReconnect(): void {
    const { role } = this;
    if (role.type === 'follower') return;
    // The tap of the held writes is now on two connections, so its copies no longer give their order.
    if (role.intake.isHolding) this.resign(role.intake);
    else if (role.type === 'announced') {
      void role.intake.onReconnect(() => this.deps.reception.outvotingWeight);
      this.pollReceivers();
    }
  }

  /** The leaf link follows a new leading node. At that node's server, a standby could take writes from the receiver. */
  private get isLeafMoving(): boolean {
    const leadingNode = leadingNodeOf(this.deps.map());
    return leadingNode !== undefined && leadingNode !== this.receiver?.node && leadingNode !== this.deps.nodeId;
  }

  private tick(): void {
    const { clock, map } = this.deps;
    const nowMs = clock.nowMs();
    this.pausedSinceMs = nowMs - this.lastTickMs > 2 * tickMs ? (this.pausedSinceMs ?? this.lastTickMs) : undefined;
    this.lastTickMs = nowMs;
    this.ticks++;
    this.timer = clock.after(tickMs, () => this.tick());
    if (this.role.type === 'follower' && nowMs - (this.writeBuffer.oldestArrivalMs ?? nowMs) > maxBufferedMs)
      this.rejectBuffered();
    if (!allowsOneReceiver(map())) {
      this.enterEveryNodeMode();
      return;
    }
    if (this.role.type === 'follower') this.claimRoleIfReceiverFailed();
    else if (this.isReceiver) this.maintainTenure(this.role.intake);
    this.pollReceivers();
  }

  /** A message may have waited in the socket for as long as the process has paused. */
  private readonly stampArrival = (message: BusMessage): ReceivedWrite => {
    const nowMs = this.deps.clock.nowMs();
    return {
      message,
      arrivedMs: this.pausedSinceMs ?? (nowMs - this.lastTickMs > 2 * tickMs ? this.lastTickMs : nowMs),
    };
  };

  /** No order is promised while every node receives, or may still do so. */
  private readonly rejectOrExecuteUnordered = ({ message }: ReceivedWrite): void => {
    if (this.mode.type === 'one-receiver' && this.ticks >= this.mode.orderedFromTick)
      this.deps.sink.refuse(message, takeoverError);
    else this.deps.sink.execute(message, undefined);
  };

  private rejectBuffered(): void {
    for (const write of this.writeBuffer.takeAll()) this.rejectOrExecuteUnordered(write);
  }

  private bufferWrite(message: BusMessage): void {
    if (this.writeBuffer.oldestArrivalMs === undefined) this.pollReceivers();
    this.writeBuffer.add(this.stampArrival(message));
  }

  private enterEveryNodeMode(): void {
    this.lastContactTick = this.ticks;
    if (this.mode.type === 'every-node') return;
    this.mode = { type: 'every-node', subscription: receiveOnEveryNode(this.deps) };
    this.receiver = undefined;
    this.subscribeUncoveredSubjects(undefined);
    this.trackRoleChange(this.standby.standDown());
    if (this.role.type !== 'follower') this.resign(this.role.intake);
  }

  private leaveEveryNodeMode(): void {
    if (this.mode.type !== 'every-node' || !allowsOneReceiver(this.deps.map())) return;
    this.trackRoleChange(this.mode.subscription.drain());
    this.mode = { type: 'one-receiver', orderedFromTick: this.ticks + queueGroupLeaveTicks };
  }

  /** Other nodes execute writes unordered on any subject that the receiver does not report, so its list must be complete. */
  private get canReceive(): boolean {
    return !this.isStopping && this.deps.subjects.isComplete && allowsOneReceiver(this.deps.map());
  }

  private get isEligible(): boolean {
    const { map, nodeId, reception } = this.deps;
    const isMember = map().nodes.some(({ id }) => id === nodeId);
    return isMember && this.canReceive && !reception.isCutOff;
  }

  /** The nodes that could take over, the best first. */
  private get successors(): readonly NodeId[] {
    return nodesByPreference(this.deps.map()).filter(this.isCandidate);
  }

  private get bestSuccessor(): NodeId | undefined {
    return nodesByPreference(this.deps.map()).find(this.isCandidate);
  }

  private readonly isCandidate = (id: NodeId): boolean =>
    this.ticks - (this.candidates.get(id)?.tick ?? -receiverTimeoutTicks) < receiverTimeoutTicks;

  /** How many ticks this node lets others go first. */
  private get takeoverDelayTicks(): number {
    const { map, nodeId } = this.deps;
    if (this.receiver === undefined ? this.mode.type === 'one-receiver' : this.receiver.successor === nodeId) return 0;
    const position = nodesByPreference(map()).indexOf(nodeId);
    if (this.receiver === undefined && position === 0) return 0;
    return 2 + (position < 0 ? maxRank : position % maxRank);
  }

  private get report(): ReceiverReport {
    const { role, deps } = this;
    const baseReport = {
      op: 'report',
      node: deps.nodeId,
      subjects: deps.subjects.all,
      isEligible: this.isEligible,
    } as const;
    if (role.type !== 'announced') return baseReport;
    const { epoch, replaces, isEstablished } = role.intake;
    const server = deps.bus.serverOf?.('client');
    const successor = this.invitedSuccessor ?? (this.isReceiver ? this.bestSuccessor : undefined);
    return { ...baseReport, epoch, replaces, isEstablished, server, successor };
  }

  private send(payload: Buffer): void {
    this.deps.bus.publish('client', writeReceiverSubject(this.deps.cluster), payload, { replyTo: this.inbox });
  }

  private pollReceivers(): void {
    this.send(encodeReceiverMessage(this.report));
  }

  private reportToCandidates(): void {
    for (const { inbox } of this.candidates.values())
      this.deps.bus.publish('client', inbox, encodeReceiverMessage(this.report));
  }

  private onPoll({ payload, replyTo }: BusMessage): void {
    const { bus, subjects } = this.deps;
    if (replyTo === undefined || replyTo === this.inbox) return;
    const peerReport = decodeReceiverMessage(payload);
    if (peerReport?.op !== 'report') return;
    if (peerReport.isEligible && subjects.all.every((subject) => peerReport.subjects.includes(subject)))
      this.candidates.set(peerReport.node, { tick: this.ticks, inbox: replyTo });
    else this.candidates.delete(peerReport.node);
    bus.publish('client', replyTo, encodeReceiverMessage(this.report));
    this.onReport(peerReport);
  }

  private onResponse({ payload, noResponders }: BusMessage): void {
    const peerReport = decodeReceiverMessage(payload);
    if (peerReport?.op === 'report') this.onReport(peerReport);
    else if (noResponders && this.ticks - this.lastContactTick >= this.takeoverDelayTicks) this.claimRole('absent');
    else if (noResponders && this.mode.type === 'every-node')
      this.deps.clock.after(firstReceiverPollMs, () => this.onMap());
  }

  private onReport(peerReport: ReceiverReport): void {
    const { role, deps } = this;
    if (peerReport.epoch === undefined || !allowsOneReceiver(deps.map())) return;
    this.highestEpoch = Math.max(this.highestEpoch, peerReport.epoch);
    this.receiver = peerReport;
    this.lastContactTick = this.ticks;
    if (role.type === 'follower') this.followReceiver(peerReport);
    else if (role.type === 'announced' && areRivals(peerReport, this.report)) {
      if (outranks(peerReport, this.report)) this.resign(role.intake);
      else role.intake.onRival();
    }
  }

  private followReceiver({ successor, server, subjects }: ReceiverReport): void {
    const { nodeId, leaf, map } = this.deps;
    // The receiver is alive, and may have executed later writes.
    this.rejectBuffered();
    const isSettled = this.pendingRoleChanges.size === 0;
    this.subscribeUncoveredSubjects(subjects);
    if (isSettled) this.leaveEveryNodeMode();
    if (successor !== nodeId || this.isStopping) {
      void this.standby.standDown();
      return;
    }
    // With packed leaders, the reception moves the link.
    if (server !== undefined && leadingNodeOf(map()) === undefined) leaf?.followServer(server);
    this.standby.standByAtServer(this.isLeafMoving ? undefined : server);
  }

  /** `coveredSubjects` are the subjects of another receiver, if there is one. */
  private subscribeUncoveredSubjects(coveredSubjects: readonly string[] | undefined): void {
    if (this.uncoveredSubjects?.excludedSubjects === coveredSubjects?.join()) return;
    const previousSubscription = this.uncoveredSubjects?.subscription;
    this.uncoveredSubjects = coveredSubjects && {
      excludedSubjects: coveredSubjects.join(),
      subscription: receiveOnEveryNode(this.deps, coveredSubjects),
    };
    if (previousSubscription !== undefined) this.trackRoleChange(previousSubscription.drain());
  }

  private claimRoleIfReceiverFailed(): void {
    // Silence counts only while this node's own nats-server responds.
    if (!this.deps.bus.isConnected('client')) this.lastContactTick = this.ticks;
    else if (this.isAwaitingServer) this.lastContactTick++;
    else if (this.ticks - this.lastContactTick > 1) void this.pingServer();
    if (!this.isEligible) return;
    const isFrozen = this.receiver !== undefined && this.deps.reception.isFrozen(this.receiver.node);
    const timeoutTicks = isFrozen ? frozenReceiverTimeoutTicks : receiverTimeoutTicks;
    if (this.ticks - this.lastContactTick >= timeoutTicks + this.takeoverDelayTicks) this.claimRole('silent');
  }

  private async pingServer(): Promise<void> {
    this.isAwaitingServer = true;
    await this.deps.bus.flush('client').catch(() => {});
    this.isAwaitingServer = false;
  }

  private maintainTenure(intake: WriteIntake): void {
    const { map, nodeId, reception } = this.deps;
    intake.refreshWeightAndTap(reception.outvotingWeight);
    // Polls can wait in the socket for seconds behind a burst.
    if (this.deps.sink.isBusy()) this.reportToCandidates();
    const successor = this.bestSuccessor;
    if (successor === undefined || this.pendingRoleChanges.size > 0 || this.isStopping) return;
    const leadingNode = leadingNodeOf(map());
    const isSuccessorBetter =
      leadingNode === undefined
        ? leaderRankOfNode(map(), successor) < leaderRankOfNode(map(), nodeId)
        : successor === leadingNode;
    if (isSuccessorBetter || !this.isEligible) this.trackRoleChange(this.handOverTo(successor, intake));
  }

  private openIntake(replaces?: number): WriteIntake {
    const { writeBuffer, stampArrival, rejectOrExecuteUnordered, deps } = this;
    // After a restart of all nodes only the shards know the last epoch. The time is almost always above it.
    const minEpoch = Math.max(this.highestEpoch + 1, (replaces ?? 0) + 1, Math.floor(deps.clock.wallMs()));
    this.highestEpoch = ownEpochFrom(minEpoch, deps.map(), deps.nodeId);
    const onFenced = (intake: WriteIntake, epoch: number): void => {
      this.highestEpoch = Math.max(this.highestEpoch, epoch);
      // The fence may be from a receiver that has since resigned. This node then claims again at once.
      if (this.intake === intake) this.receiver = undefined;
      this.resign(intake);
    };
    const intake = new WriteIntake(
      { ...deps, writeBuffer, stampArrival, reject: rejectOrExecuteUnordered, onFenced },
      this.highestEpoch,
      replaces,
    );
    this.role = { type: 'joining', intake };
    return intake;
  }

  private joinQueueGroup(intake: WriteIntake): void {
    const { bus, clock, cluster, reception } = this.deps;
    const joinedMs = clock.nowMs();
    intake.joinQueueGroup(reception.outvotingWeight);
    const pollSubscription = bus.subscribe('client', writeReceiverSubject(cluster), (message) => this.onPoll(message));
    this.role = { type: 'announced', intake, pollSubscription, joinedMs };
    this.pollReceivers();
  }

  private claimRole(previousReceiver: 'absent' | 'silent'): void {
    // The node that reaches more nodes either hears a receiver, or becomes one.
    if (this.role.type !== 'follower' || !this.canReceive || this.deps.reception.hasBetterCover) return;
    const intake = this.openIntake();
    intake.isSoleReceiver = previousReceiver === 'absent';
    this.trackRoleChange(this.takeOver(intake, previousReceiver));
  }

  private async takeOver(intake: WriteIntake, previousReceiver: string): Promise<void> {
    // Until every server knows the tap, writes must have only one path to this node.
    if (this.standby.isSubscribed) await intake.waitForPropagation();
    if (this.intake !== intake) return;
    this.joinQueueGroup(intake);
    await intake.waitForPropagation();
    await this.beginReceiving(intake, previousReceiver);
  }

  private onInvite(receiver: NodeId, epoch: number): boolean {
    if (this.role.type !== 'follower') return this.role.intake.replaces === epoch;
    if (!this.isEligible) return false;
    this.rejectBuffered();
    const intake = this.openIntake(epoch);
    const takeover = this.handOver.takeOverFrom(receiver, epoch, intake, () => this.joinQueueGroup(intake));
    this.trackRoleChange(
      takeover.then((hasJoined) => (hasJoined ? this.beginReceiving(intake, 'leaving') : this.resign(intake))),
    );
    return true;
  }

  private async beginReceiving(intake: WriteIntake, previousReceiver: string): Promise<void> {
    if (this.intake === intake) await this.standby.standDown();
    await intake.waitForPropagation();
    if (this.intake !== intake) return;
    intake.startExecuting();
    this.receiver = undefined;
    this.subscribeUncoveredSubjects(undefined);
    this.leaveEveryNodeMode();
    this.deps.logger.info({ epoch: intake.epoch, former: previousReceiver }, 'this node receives the JetStream writes');
  }

  private async handOverTo(successor: NodeId, intake: WriteIntake): Promise<void> {
    this.invitedSuccessor = successor;
    // A standby on a third node would get some of the writes in flight when this node leaves the queue group.
    this.reportToCandidates();
    await this.handOver.handOverTo(successor, intake);
    this.invitedSuccessor = undefined;
    if (intake.phase === 'executing') this.candidates.delete(successor);
    else this.resign(intake);
  }

  /** The node stays in the queue group until the other receiver has heard of it, and has opened its tap. */
  private resign(intake: WriteIntake): void {
    if (this.intake !== intake) return;
    const { role, report } = this;
    const isRival = role.type === 'announced' && intake.phase !== 'forwarding';
    // This report outranks no other, so the other receiver stays.
    if (isRival) this.send(encodeReceiverMessage({ ...report, isEstablished: false, epoch: 0 }));
    if (role.type === 'announced') role.pollSubscription.unsubscribe();
    this.role = { type: 'follower' };
    this.lastContactTick = this.ticks;
    intake.close();
    this.pollReceivers();
    this.trackRoleChange(intake.waitForPropagation().then(() => intake.leaveQueueGroup()));
  }

  private trackRoleChange(work: Promise<void>): void {
    const tracked = work.finally(() => this.pendingRoleChanges.delete(tracked));
    this.pendingRoleChanges.add(tracked);
  }

  /** Hands the writes over to another node if there is one. Resolves when no further write can reach the sink. */
  async stop(): Promise<void> {
    const { clock, map } = this.deps;
    this.isStopping = true;
    if (allowsOneReceiver(map())) this.pollReceivers();
    await Promise.all(this.pendingRoleChanges);
    // A new receiver knows its candidates only after they have polled.
    const pollWaitMs = this.role.type === 'announced' ? this.role.joinedMs + 2 * tickMs - clock.nowMs() : 0;
    if (pollWaitMs > 0 && this.successors.length === 0 && map().nodes.length > 1) await pause(clock, pollWaitMs);
    for (const successor of this.successors)
      if (this.role.type !== 'follower') await this.handOverTo(successor, this.role.intake);
    this.timer?.cancel();
    if (this.role.type === 'announced') {
      this.role.pollSubscription.unsubscribe();
      this.role = { type: 'leaving', intake: this.role.intake };
    }
    this.responseSubscription.unsubscribe();
    this.subscribeUncoveredSubjects(undefined);
    await Promise.all([
      this.intake?.leaveQueueGroup(),
      this.mode.type === 'every-node' ? this.mode.subscription.drain() : undefined,
      this.standby.standDown(),
      ...this.pendingRoleChanges,
    ]);
    this.intake?.close();
    this.role = { type: 'follower' };
    this.rejectBuffered();
    this.handOver.stop();
  }
}
