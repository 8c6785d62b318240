/**
 * Chooses the one node that receives JetStream writes, so that those of a connection keep their order
 * (docs/internals/architecture.md, "The receiver of JetStream writes").
 *
 * Every node polls the subject of the receivers, and becomes one if none responds. That needs no majority, so each side of
 * a partition has a receiver. Two receivers are safe, because a shard's log accepts only the higher epoch (tenure.ts).
 */
import {
  type Clock,
  emptyBytes,
  type Logger,
  type NodeId,
  pause,
  RingraftError,
  type Timer,
} from '../../../base/index.js';
import { leaderRankOf } from '../../../protocol/ring/index.js';
import type { Bus, BusMessage, BusSubscription, LeafPort } from '../../../protocol/transport/index.js';
import {
  allowsOneReceiver,
  type ClusterMap,
  leadingNodeOf,
  successorOf,
  writeReceiverSubject,
} from '../../../protocol/wire/index.js';
import type { Reception } from '../../reception/index.js';
import { HandOver } from './hand-over.js';
import { type ArrivedWrite, HeldWrites } from './held-writes.js';
import { Intake, type WriteSink } from './intake.js';
import { areRivals, decode, encode, outranks, type Report } from './messages.js';
import { Standby } from './standby.js';
import type { WriteSubjects } from './write-subjects.js';

export type ElectionParts = {
  readonly bus: Bus;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly cluster: string;
  readonly nodeId: NodeId;
  readonly map: () => ClusterMap;
  readonly leaf: LeafPort | undefined;
  readonly reception: Pick<Reception, 'subscribe' | 'outvotingWeight' | 'isCutOff'>;
  readonly subjects: WriteSubjects;
  readonly sink: WriteSink;
  /** The limit of the writes that wait for a change of the receiver. */
  readonly maxBytes: number;
};

/** The times below are counted in ticks, so that a pause of this process is not taken for another's silence. */
const tickMs = 250;
/** A failover fails writes, so a receiver may pause for 2 s, longer than a Raft leader. */
const silentTicks = 9;
const contestedTicks = 4;
/** The time in which all other nodes leave the queue group to the first receiver. */
const unsharingTicks = 4;
/** A node that has replaced two receivers which cannot reach each other stays for this long. */
const bridgingTicks = 120;
/** While every node receives, a node looks for the first receiver this often. */
const firstReceiverMs = 20;
const maxRank = 8;
const maxHeldMs = 5000;

const changing = new RingraftError('NO_LEADER', 'another node is taking over the JetStream writes; retry the write');

/** Lower is nearer to where the settings want leaders. */
function distanceOf({ nodes, settings }: ClusterMap, id: NodeId): number {
  const node = nodes.find((each) => each.id === id);
  return node === undefined ? Number.POSITIVE_INFINITY : leaderRankOf(node, settings);
}

function byPreference(map: ClusterMap): readonly NodeId[] {
  const { nodes, settings } = map;
  const nearest = nodes.toSorted((one, other) => leaderRankOf(one, settings) - leaderRankOf(other, settings));
  return [...new Set([leadingNodeOf(map) ?? [], successorOf(map) ?? [], nearest.map(({ id }) => id)].flat())];
}

/** Executes writes in no order, beside other nodes. */
export function receiveOnEveryNode(
  { subjects, reception, sink }: Pick<ElectionParts, 'subjects' | 'reception' | 'sink'>,
  except: readonly string[] = [],
): BusSubscription {
  const execute = (message: BusMessage): void => sink.execute(message, undefined);
  return subjects.subscribeAll((subject, queue) => {
    const [pattern, handle] = subjects.widen(subject, execute);
    return except.includes(subject) ? undefined : reception.subscribe('every-node', pattern, queue, handle);
  });
}

export class ReceiverElection {
  private readonly held: HeldWrites;
  private readonly standby: Standby;
  private readonly handOver: HandOver;
  private readonly inbox: string;
  private readonly responses: BusSubscription;
  /** Present while this node is a receiver, or is becoming one. */
  private intake: Intake | undefined;
  private polls: BusSubscription | undefined;
  /** Present while every node receives. */
  private shared: BusSubscription | undefined;
  /** For the subjects that this node serves and the receiver does not, as during a change of the configuration. */
  private uncovered: { readonly except: string; readonly subscription: BusSubscription } | undefined;
  /** The last report of another receiver. */
  private receiver: Report | undefined;
  /** The nodes that could take over, with the tick and the reply subject of their last poll. */
  private readonly candidates = new Map<NodeId, { readonly tick: number; readonly inbox: string }>();
  /** The successor in a hand-over that has begun. */
  private invited: NodeId | undefined;
  /** The receivers that have responded since the last tick. */
  private readonly responders = new Map<NodeId, Report>();
  /** The changes of role in progress. */
  private readonly changes = new Set<Promise<void>>();
  private highestEpoch = 0;
  private ticks = 0;
  private heardTick = 0;
  private uncontestedTick = 0;
  private staysUntilTick = 0;
  private orderedFromTick = 0;
  private joinedMs = 0;
  private tickedMs: number;
  private pausedSinceMs: number | undefined;
  private timer: Timer | undefined;
  private isAwaitingServer = false;
  private isStopping = false;

  constructor(private readonly parts: ElectionParts) {
    const { bus, clock, sink, maxBytes } = parts;
    this.held = new HeldWrites(maxBytes, (message, error) => sink.refuse(message, error));
    this.standby = new Standby({ ...parts, hold: (message) => this.hold(message), probe: () => this.send(emptyBytes) });
    this.handOver = new HandOver({ ...parts, onInvite: (receiver, epoch) => this.onInvite(receiver, epoch) });
    this.inbox = bus.newInbox();
    this.responses = bus.subscribe('client', this.inbox, (message) => this.onResponse(message));
    bus.onConnectionChange((lane, isConnected) => {
      if (lane === 'client' && isConnected && this.polls !== undefined) this.poll();
    });
    this.tickedMs = clock.nowMs();
    this.tick();
  }

  get isReceiver(): boolean {
    return this.intake?.phase === 'executing';
  }

  onMap(): void {
    if (this.intake === undefined && this.isLeafMoving) void this.standby.standDown();
    // A new cluster's first writes follow closely on the map that allows one receiver.
    if (this.shared !== undefined && !this.isStopping && allowsOneReceiver(this.parts.map())) this.poll();
  }

  /** The leaf link follows a new leading node. At that node's server, a standby could take writes from the receiver. */
  private get isLeafMoving(): boolean {
    const leading = leadingNodeOf(this.parts.map());
    return leading !== undefined && leading !== this.receiver?.node && leading !== this.parts.nodeId;
  }

  private tick(): void {
    const { clock, map } = this.parts;
    const nowMs = clock.nowMs();
    this.pausedSinceMs = nowMs - this.tickedMs > 2 * tickMs ? (this.pausedSinceMs ?? this.tickedMs) : undefined;
    this.tickedMs = nowMs;
    this.ticks++;
    this.timer = clock.after(tickMs, () => this.tick());
    const [one, other] = this.responders.values();
    if (one === undefined || other === undefined || !areRivals(one, other)) this.uncontestedTick = this.ticks;
    this.responders.clear();
    if (this.intake === undefined && nowMs - (this.held.sinceMs ?? nowMs) > maxHeldMs) this.rejectHeld();
    if (!allowsOneReceiver(map())) {
      this.share();
      return;
    }
    if (this.intake === undefined) this.watchReceiver();
    else if (this.isReceiver) this.maintain(this.intake);
    this.poll();
  }

  /** A message may have waited in the socket for as long as the process has paused. */
  private readonly arrived = (message: BusMessage): ArrivedWrite => {
    const nowMs = this.parts.clock.nowMs();
    return { message, arrivedMs: this.pausedSinceMs ?? (nowMs - this.tickedMs > 2 * tickMs ? this.tickedMs : nowMs) };
  };

  /** No order is promised while every node receives, or may still do so. */
  private readonly reject = ({ message }: ArrivedWrite): void => {
    if (this.shared === undefined && this.ticks >= this.orderedFromTick) this.parts.sink.refuse(message, changing);
    else this.parts.sink.execute(message, undefined);
  };

  private rejectHeld(): void {
    for (const write of this.held.take()) this.reject(write);
  }

  private hold(message: BusMessage): void {
    if (this.held.sinceMs === undefined) this.poll();
    this.held.add(this.arrived(message));
  }

  private share(): void {
    this.heardTick = this.ticks;
    if (this.shared !== undefined) return;
    this.shared = receiveOnEveryNode(this.parts);
    this.receiver = undefined;
    this.receiveUncovered(undefined);
    this.change(this.standby.standDown());
    if (this.intake !== undefined) this.resign(this.intake);
  }

  private stopSharing(): void {
    if (this.shared === undefined || !allowsOneReceiver(this.parts.map())) return;
    this.change(this.shared.drain());
    this.shared = undefined;
    this.orderedFromTick = this.ticks + unsharingTicks;
  }

  private get isEligible(): boolean {
    const { map, nodeId, reception } = this.parts;
    const isMember = map().nodes.some(({ id }) => id === nodeId);
    return isMember && allowsOneReceiver(map()) && !this.isStopping && !reception.isCutOff;
  }

  /** The nodes that could take over, the best first. */
  private get successors(): readonly NodeId[] {
    const map = this.parts.map();
    return byPreference(map).filter((id) => this.ticks - (this.candidates.get(id)?.tick ?? -silentTicks) < silentTicks);
  }

  /** How many ticks this node lets others go first. */
  private get rank(): number {
    const { map, nodeId } = this.parts;
    if (this.receiver === undefined ? this.shared === undefined : this.receiver.successor === nodeId) return 0;
    const position = byPreference(map()).indexOf(nodeId);
    if (this.receiver === undefined && position === 0) return 0;
    return 2 + (position < 0 ? maxRank : position % maxRank);
  }

  private get report(): Report {
    const { intake, parts } = this;
    const own = {
      op: 'report',
      node: parts.nodeId,
      subjects: parts.subjects.all,
      isEligible: this.isEligible,
    } as const;
    if (intake === undefined || this.polls === undefined) return own;
    const { epoch, replaces, isEstablished } = intake;
    const server = parts.bus.serverOf?.('client');
    const successor = this.invited ?? (this.isReceiver ? this.successors[0] : undefined);
    return { ...own, epoch, replaces, isEstablished, server, successor };
  }

  private send(payload: Buffer): void {
    this.parts.bus.publish('client', writeReceiverSubject(this.parts.cluster), payload, { replyTo: this.inbox });
  }

  private poll(): void {
    this.send(encode(this.report));
  }

  private announce(): void {
    for (const { inbox } of this.candidates.values()) this.parts.bus.publish('client', inbox, encode(this.report));
  }

  private onPoll({ payload, replyTo }: BusMessage): void {
    const { bus, subjects } = this.parts;
    if (replyTo === undefined || replyTo === this.inbox) return;
    const other = decode(payload);
    if (other?.op !== 'report') return;
    if (other.isEligible && subjects.all.every((subject) => other.subjects.includes(subject)))
      this.candidates.set(other.node, { tick: this.ticks, inbox: replyTo });
    else this.candidates.delete(other.node);
    bus.publish('client', replyTo, encode(this.report));
    this.onReport(other);
  }

  private onResponse({ payload, noResponders }: BusMessage): void {
    const other = decode(payload);
    if (other?.op === 'report') this.onReport(other);
    else if (noResponders && this.ticks - this.heardTick >= this.rank) this.claim('absent');
    else if (noResponders && this.shared !== undefined) this.parts.clock.after(firstReceiverMs, () => this.onMap());
  }

  private onReport(other: Report): void {
    const { intake, parts } = this;
    if (other.epoch === undefined || !allowsOneReceiver(parts.map())) return;
    this.highestEpoch = Math.max(this.highestEpoch, other.epoch);
    this.receiver = other;
    this.heardTick = this.ticks;
    this.responders.set(other.node, other);
    if (intake === undefined) this.follow(other);
    else if (this.polls !== undefined && areRivals(other, this.report)) {
      if (outranks(other, this.report)) this.resign(intake);
      else intake.onRival();
    }
  }

  private follow({ successor, server, subjects }: Report): void {
    const { nodeId, leaf, map } = this.parts;
    // The receiver is alive, and may have executed later writes.
    this.rejectHeld();
    const isSettled = this.changes.size === 0;
    this.receiveUncovered(subjects);
    if (isSettled) this.stopSharing();
    if (successor !== nodeId || this.isStopping) {
      void this.standby.standDown();
      return;
    }
    // With packed leaders, the reception moves the link.
    if (server !== undefined && leadingNodeOf(map()) === undefined) leaf?.follow(server);
    this.standby.standBehind(this.isLeafMoving ? undefined : server);
  }

  /** `covered` are the subjects of another receiver, if there is one. */
  private receiveUncovered(covered: readonly string[] | undefined): void {
    if (this.uncovered?.except === covered?.join()) return;
    const former = this.uncovered?.subscription;
    this.uncovered = covered && { except: covered.join(), subscription: receiveOnEveryNode(this.parts, covered) };
    if (former !== undefined) this.change(former.drain());
  }

  private watchReceiver(): void {
    // Silence counts only while this node's own nats-server responds.
    if (!this.parts.bus.isConnected('client')) this.heardTick = this.ticks;
    else if (this.isAwaitingServer) this.heardTick++;
    else if (this.ticks - this.heardTick > 1) void this.pingServer();
    if (!this.isEligible) return;
    if (this.ticks - this.heardTick >= silentTicks + this.rank) this.claim('silent');
    else if (this.ticks - this.uncontestedTick >= contestedTicks + this.rank) this.claim('contested');
  }

  private async pingServer(): Promise<void> {
    this.isAwaitingServer = true;
    await this.parts.bus.flush('client').catch(() => {});
    this.isAwaitingServer = false;
  }

  private maintain(intake: Intake): void {
    const { map, nodeId, reception } = this.parts;
    intake.maintain(reception.outvotingWeight);
    // Polls can wait in the socket for seconds behind a burst.
    if (this.parts.sink.isBusy()) this.announce();
    const [next] = this.successors;
    if (next === undefined || this.changes.size > 0 || this.isStopping) return;
    const leading = leadingNodeOf(map());
    const isBetter = leading === undefined ? distanceOf(map(), next) < distanceOf(map(), nodeId) : next === leading;
    if ((isBetter && this.ticks >= this.staysUntilTick) || !this.isEligible) this.change(this.giveTo(next, intake));
  }

  private open(replaces?: number): Intake {
    const { held, arrived, reject, parts } = this;
    // After a restart of all nodes only the shards know the last epoch. The time is almost always above it.
    this.highestEpoch = Math.max(this.highestEpoch + 1, (replaces ?? 0) + 1, Math.floor(parts.clock.wallMs()));
    const onFenced = (intake: Intake, epoch: number): void => {
      this.highestEpoch = Math.max(this.highestEpoch, epoch);
      // The fence may be from a receiver that has since resigned. This node then claims again at once.
      if (this.intake === intake) this.receiver = undefined;
      this.resign(intake);
    };
    this.intake = new Intake({ ...parts, held, arrived, reject, onFenced }, this.highestEpoch, replaces);
    return this.intake;
  }

  private join(intake: Intake): void {
    const { bus, clock, cluster, reception } = this.parts;
    this.joinedMs = clock.nowMs();
    intake.join(reception.outvotingWeight);
    this.polls = bus.subscribe('client', writeReceiverSubject(cluster), (message) => this.onPoll(message));
    this.poll();
  }

  private claim(former: 'absent' | 'silent' | 'contested'): void {
    if (this.intake !== undefined || this.isStopping || !allowsOneReceiver(this.parts.map())) return;
    const intake = this.open();
    intake.isAlone = former === 'absent';
    if (former === 'contested') {
      intake.isEstablished = true;
      this.staysUntilTick = this.ticks + bridgingTicks;
    }
    this.change(this.takeOver(intake, former));
  }

  private async takeOver(intake: Intake, former: string): Promise<void> {
    // Until every server knows the tap, writes must have only one path to this node.
    if (this.standby.isSubscribed) await intake.settle();
    if (this.intake !== intake) return;
    this.join(intake);
    await intake.settle();
    await this.begin(intake, former);
  }

  private onInvite(receiver: NodeId, epoch: number): boolean {
    if (this.intake !== undefined) return this.intake.replaces === epoch;
    if (!this.isEligible) return false;
    this.rejectHeld();
    const intake = this.open(epoch);
    const taken = this.handOver.takeFrom(receiver, epoch, intake, () => this.join(intake));
    this.change(taken.then((hasJoined) => (hasJoined ? this.begin(intake, 'leaving') : this.resign(intake))));
    return true;
  }

  private async begin(intake: Intake, former: string): Promise<void> {
    if (this.intake === intake) await this.standby.standDown();
    await intake.settle();
    if (this.intake !== intake) return;
    intake.begin();
    this.receiver = undefined;
    this.receiveUncovered(undefined);
    this.stopSharing();
    this.parts.logger.info({ epoch: intake.epoch, former }, 'this node receives the JetStream writes');
  }

  private async giveTo(successor: NodeId, intake: Intake): Promise<void> {
    this.invited = successor;
    // A standby on a third node would get some of the writes in flight when this node leaves the queue group.
    this.announce();
    await this.handOver.giveTo(successor, intake);
    this.invited = undefined;
    if (intake.phase === 'executing') this.candidates.delete(successor);
    else this.resign(intake);
  }

  /** The node stays in the queue group until the other receiver has heard of it, and has opened its tap. */
  private resign(intake: Intake): void {
    if (this.intake !== intake) return;
    const { report } = this;
    const isRival = report.epoch !== undefined && intake.phase !== 'forwarding';
    // This report outranks no other, so the other receiver stays.
    if (isRival) this.send(encode({ ...report, isEstablished: false, epoch: 0 }));
    this.polls?.unsubscribe();
    this.polls = undefined;
    this.intake = undefined;
    this.heardTick = this.ticks;
    intake.close();
    this.poll();
    this.change(intake.settle().then(() => intake.leave()));
  }

  private change(work: Promise<void>): void {
    const tracked = work.finally(() => this.changes.delete(tracked));
    this.changes.add(tracked);
  }

  /** Hands the writes over to another node if there is one. Resolves when no further write can reach the sink. */
  async stop(): Promise<void> {
    const { clock, map } = this.parts;
    this.isStopping = true;
    if (allowsOneReceiver(map())) this.poll();
    await Promise.all(this.changes);
    // A new receiver knows its candidates only after they have polled.
    const unpolledMs = this.joinedMs + 2 * tickMs - clock.nowMs();
    if (this.intake !== undefined && this.successors.length === 0 && unpolledMs > 0 && map().nodes.length > 1)
      await pause(clock, unpolledMs);
    for (const next of this.successors) if (this.intake !== undefined) await this.giveTo(next, this.intake);
    this.timer?.cancel();
    this.polls?.unsubscribe();
    this.polls = undefined;
    this.responses.unsubscribe();
    this.receiveUncovered(undefined);
    await Promise.all([this.intake?.leave(), this.shared?.drain(), this.standby.standDown(), ...this.changes]);
    this.intake?.close();
    this.intake = undefined;
    this.rejectHeld();
    this.handOver.stop();
  }
}
