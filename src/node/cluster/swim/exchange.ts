/**
 * Exchanges of everything known: when this node joins, every so often with a member at random, and when a partition ends.
 *
 * Invariant: this node begins one in a period at most, however many reasons there are.
 */
import type { NodeId, Random } from '../../../base/index.js';
import { fraction, pickOne } from './choice.js';
import type { GossipCounters } from './counters.js';
import type { Courier } from './courier.js';
import type { Roster } from './roster.js';

/** Without any answer to the first hello. */
const helloEveryPeriods = 4;
/** About so many answer a hello with all they know. */
const helloAnswers = 4;

export class GossipExchange {
  private nextMs = 0;
  private lastPeriod = -1;
  /** Somebody has told all it knows. */
  private hasJoined = false;

  constructor(
    private readonly random: Random,
    private readonly syncMs: number,
    private readonly roster: Roster,
    private readonly courier: Courier,
    private readonly counters: GossipCounters,
  ) {}

  /** Sets when the next one is due that has no other reason. */
  plan(nowMs: number): void {
    this.nextMs = nowMs + this.syncMs * (0.75 + fraction(this.random) / 2);
  }

  /** Once a period. */
  beginDue(nowMs: number): void {
    if (!this.hasJoined && this.counters.periods % helloEveryPeriods === 0) this.courier.tellAll('hello');
    if (nowMs < this.nextMs) return;
    this.plan(nowMs);
    this.beginWithAnyone();
  }

  beginWithAnyone(): void {
    this.begin(pickOne(this.random, this.alive()));
  }

  /** Undefined, nobody is there: with whoever hears it. */
  begin(nodeId: NodeId | undefined): void {
    if (this.lastPeriod === this.counters.periods) return;
    this.lastPeriod = this.counters.periods;
    this.counters.syncs++;
    if (nodeId === undefined) this.courier.tellAll('hello');
    else this.courier.sendEverything(nodeId, 'sync');
  }

  /** A few tell the newcomer everything, not all: many may start together. */
  answerHello(nodeId: NodeId): void {
    const others = this.alive().length;
    if (fraction(this.random) * others < helloAnswers) this.courier.sendEverything(nodeId, 'state');
  }

  answerSync(nodeId: NodeId): void {
    this.hasJoined = true;
    this.courier.sendEverything(nodeId, 'state');
  }

  /** Somebody told all it knows, or a part of it. */
  noteState(): void {
    this.hasJoined = true;
  }

  private alive(): readonly NodeId[] {
    return this.roster.inState((state) => state === 'alive');
  }
}
