/**
 * Full state exchanges (push-pull anti-entropy): when this node joins, periodically with a random member, and when a
 * partition heals.
 *
 * Invariant: this node starts at most one exchange per period, however many triggers there are.
 */
import type { NodeId, Random } from '../../../base/index.js';
import type { GossipCounters } from './counters.js';
import type { GossipSender } from './gossip-sender.js';
import { pickOne, randomFraction } from './random-selection.js';
import type { Roster } from './roster.js';

/** How often a starting node repeats its `hello` broadcast until another node responds. */
const helloEveryPeriods = 4;
/** About this many nodes respond to a hello with their full state. */
const targetHelloResponders = 4;
/** About this many nodes exchange their state with the only dead member when it returns. */
const targetReturnExchanges = 8;
/** Up to this size, a returning member can afford an exchange with every node, which spreads its facts fastest. */
const maxSmallClusterNodes = 32;

export class GossipExchange {
  private nextSyncMs = 0;
  private lastExchangePeriod = -1;
  /** Another node has sent its state. */
  private hasJoined = false;

  constructor(
    private readonly random: Random,
    private readonly syncIntervalMs: number,
    private readonly roster: Roster,
    private readonly gossipSender: GossipSender,
    private readonly counters: GossipCounters,
  ) {}

  /** Schedules the next periodic exchange. */
  scheduleNext(nowMs: number): void {
    this.nextSyncMs = nowMs + this.syncIntervalMs * (0.75 + randomFraction(this.random) / 2);
  }

  /** Called once per period. */
  startIfDue(nowMs: number): void {
    if (!this.hasJoined && this.counters.periods % helloEveryPeriods === 0) this.gossipSender.broadcast('hello');
    if (nowMs < this.nextSyncMs) return;
    this.scheduleNext(nowMs);
    this.startWithRandomMember();
  }

  startWithRandomMember(): void {
    this.startWith(pickOne(this.random, this.aliveMembers()));
  }

  /**
   * A dead member that is alive again may indicate a healed partition, and an exchange with it updates both sides. All
   * nodes may notice the same member at once, so in a large cluster with few other dead members, most choose a random
   * partner instead. That spreads the refutations too.
   */
  onMemberReturned(nodeId: NodeId): void {
    const deadCount = this.roster.nodeIdsInState((state) => state === 'dead').length;
    const probability = (targetReturnExchanges + deadCount) / this.aliveMembers().length;
    if (this.roster.nodeCount <= maxSmallClusterNodes || randomFraction(this.random) < probability)
      this.startWith(nodeId);
    else this.startWithRandomMember();
  }

  /** Starts an exchange with `nodeId`. If that is undefined because no member is alive, broadcasts a hello instead. */
  private startWith(nodeId: NodeId | undefined): void {
    if (this.lastExchangePeriod === this.counters.periods) return;
    this.lastExchangePeriod = this.counters.periods;
    this.counters.syncs++;
    if (nodeId === undefined) this.gossipSender.broadcast('hello');
    else this.gossipSender.sendFullState(nodeId, 'sync');
  }

  /** Only a few nodes send the newcomer their state, because many nodes may start together. */
  onHello(nodeId: NodeId): void {
    const aliveCount = this.aliveMembers().length;
    if (randomFraction(this.random) * aliveCount < targetHelloResponders)
      this.gossipSender.sendFullState(nodeId, 'state');
  }

  onSync(nodeId: NodeId): void {
    this.hasJoined = true;
    this.gossipSender.sendFullState(nodeId, 'state');
  }

  /** Called when another node has sent all or part of its state. */
  onState(): void {
    this.hasJoined = true;
  }

  private aliveMembers(): readonly NodeId[] {
    return this.roster.nodeIdsInState((state) => state === 'alive');
  }
}
