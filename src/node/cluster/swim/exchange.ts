/**
 * Full state exchanges (push-pull anti-entropy): when this node joins, periodically with a random member, and when a
 * partition heals.
 *
 * Invariant: this node starts at most one exchange per period, however many triggers there are.
 */
import type { NodeId, Random } from '../../../base/index.js';
import { fraction, pickOne } from './choice.js';
import type { GossipCounters } from './counters.js';
import type { GossipSender } from './gossip-sender.js';
import type { Roster } from './roster.js';

/** How often a starting node repeats its `hello` broadcast until another node responds. */
const helloEveryPeriods = 4;
/** About this many nodes respond to a hello with their full state. */
const helloAnswers = 4;

export class GossipExchange {
  private nextMs = 0;
  private lastPeriod = -1;
  /** Another node has sent its state. */
  private hasJoined = false;

  constructor(
    private readonly random: Random,
    private readonly syncMs: number,
    private readonly roster: Roster,
    private readonly courier: GossipSender,
    private readonly counters: GossipCounters,
  ) {}

  /** Schedules the next periodic exchange. */
  plan(nowMs: number): void {
    this.nextMs = nowMs + this.syncMs * (0.75 + fraction(this.random) / 2);
  }

  /** Called once per period. */
  beginDue(nowMs: number): void {
    if (!this.hasJoined && this.counters.periods % helloEveryPeriods === 0) this.courier.tellAll('hello');
    if (nowMs < this.nextMs) return;
    this.plan(nowMs);
    this.beginWithAnyone();
  }

  beginWithAnyone(): void {
    this.begin(pickOne(this.random, this.alive()));
  }

  /** Starts an exchange with `nodeId`. If that is undefined because no member is alive, broadcasts a hello instead. */
  begin(nodeId: NodeId | undefined): void {
    if (this.lastPeriod === this.counters.periods) return;
    this.lastPeriod = this.counters.periods;
    this.counters.syncs++;
    if (nodeId === undefined) this.courier.tellAll('hello');
    else this.courier.sendEverything(nodeId, 'sync');
  }

  /** Only a few nodes send the newcomer their state, because many nodes may start together. */
  answerHello(nodeId: NodeId): void {
    const others = this.alive().length;
    if (fraction(this.random) * others < helloAnswers) this.courier.sendEverything(nodeId, 'state');
  }

  answerSync(nodeId: NodeId): void {
    this.hasJoined = true;
    this.courier.sendEverything(nodeId, 'state');
  }

  /** Called when another node has sent all or part of its state. */
  noteState(): void {
    this.hasJoined = true;
  }

  private alive(): readonly NodeId[] {
    return this.roster.inState((state) => state === 'alive');
  }
}
