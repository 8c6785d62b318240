/**
 * SWIM's protocol periods. Each period ends one probe and starts the next. A member that stays silent is suspected,
 * then declared dead.
 *
 * Invariants:
 * 1. There is never more than one timer, whatever the number of members.
 * 2. A failed probe raises a suspicion, and a suspicion ends in death, only if this node's own link worked meanwhile:
 *    the bus was connected, some message arrived during the probe, and the timers fired on time.
 */
import type { Clock, Logger, NodeId, Random, Timer } from '../../../base/index.js';
import type { Bus } from '../../../protocol/transport/index.js';
import { fraction } from './choice.js';
import { countBusy, type GossipCounters } from './counters.js';
import type { GossipExchange } from './exchange.js';
import type { GossipSender } from './gossip-sender.js';
import type { Members } from './members.js';
import { defaultSuspicionMs, type Settings, suspicionTimeoutMs } from './options.js';
import { OwnLink } from './own-link.js';
import type { OwnRecord } from './own-record.js';
import type { Prober } from './prober.js';
import { isGone } from './record.js';
import type { Roster } from './roster.js';

export type PeriodsParts = {
  readonly bus: Bus;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly settings: Settings;
  readonly own: OwnRecord;
  readonly roster: Roster;
  readonly courier: GossipSender;
  readonly prober: Prober;
  readonly members: Members;
  readonly exchange: GossipExchange;
  readonly counters: GossipCounters;
};

const settlePeriods = 2;

export class Periods {
  private readonly link: OwnLink;
  private timer: Timer | undefined;
  private nextPeriodMs = 0;
  private running = false;

  constructor(private readonly parts: PeriodsParts) {
    this.link = new OwnLink(settlePeriods * parts.settings.periodMs);
  }

  get isRunning(): boolean {
    return this.running;
  }

  start(): void {
    const { clock, random, settings, exchange, courier } = this.parts;
    this.running = true;
    const nowMs = clock.nowMs();
    // Jitter keeps nodes that start together from probing in lockstep.
    this.nextPeriodMs = nowMs + fraction(random) * settings.periodMs;
    exchange.plan(nowMs);
    courier.publishFacts(nowMs);
    courier.tellAll('hello');
    this.arm();
  }

  stop(): void {
    this.running = false;
    this.dropProbe();
  }

  /** Abandons the probe in flight without a verdict. */
  dropProbe(): void {
    this.parts.prober.take();
    this.arm();
  }

  private get isProbing(): boolean {
    return this.running && this.parts.own.record.state === 'alive';
  }

  /** Sets the one timer to whatever is due next. */
  arm(): void {
    this.timer?.cancel();
    this.timer = undefined;
    if (!this.isProbing) return;
    const { clock, prober, counters } = this.parts;
    const dueMs = Math.min(this.nextPeriodMs, prober.dueMs);
    this.timer = clock.after(Math.max(0, dueMs - clock.nowMs()), () =>
      countBusy(counters, clock, () => this.tick(dueMs)),
    );
  }

  private tick(dueMs: number): void {
    const { clock, settings, prober } = this.parts;
    this.timer = undefined;
    // A timer may fire slightly early. Treat its deadline as reached, or it would be rearmed over and over.
    const nowMs = Math.max(dueMs, clock.nowMs());
    const lateMs = nowMs - dueMs;
    // A late timer means that this node stalled, not its peers. Their messages are still waiting to be read.
    if (lateMs > settings.pingTimeoutMs) this.forgive(lateMs, nowMs);
    this.checkConnection(nowMs);
    if (nowMs >= this.nextPeriodMs) {
      this.endPeriod(nowMs);
      this.beginPeriod(nowMs);
    } else if (nowMs >= prober.dueMs) prober.askOthers();
    this.arm();
  }

  /** Excludes a period of local trouble from the running probe and suspicions. */
  private forgive(durationMs: number, nowMs: number): void {
    this.parts.counters.timesAway++;
    this.parts.prober.take();
    this.link.settle(nowMs);
    for (const row of this.parts.roster.all()) row.suspectedMs += durationMs;
  }

  checkConnection(nowMs: number): void {
    if (!this.parts.bus.isConnected('raft')) this.lose(nowMs);
    else if (this.link.isAway) this.parts.courier.echo();
  }

  private lose(nowMs: number): void {
    if (!this.link.lost(nowMs)) return;
    this.parts.prober.take();
    this.parts.logger.info({}, 'no heartbeats are arriving over NATS: failure detection is paused until they do');
  }

  /** Called for any incoming message, which proves that this node's own link works. */
  heard(nowMs: number): void {
    const awayMs = this.link.heard(nowMs);
    if (awayMs === 0) return;
    this.forgive(awayMs, nowMs);
    this.parts.exchange.beginWithAnyone();
  }

  private endPeriod(nowMs: number): void {
    const { link } = this;
    const probe = this.parts.prober.take();
    if (probe !== undefined) {
      this.parts.counters.probesFailed++;
      if (link.lastInputMs < probe.sentMs) this.lose(nowMs);
      // Require an indirect probe: a late timer may have left no time for one.
      else if (probe.isIndirect && link.mayJudge(nowMs)) this.suspect(probe.target, nowMs);
    }
    // Suspects are declared dead only if this node's own link worked: the probe was acknowledged, or other messages
    // arrived while it failed.
    if (link.mayJudge(nowMs)) this.endSuspicions(nowMs);
  }

  private suspect(nodeId: NodeId, nowMs: number): void {
    const { roster, settings, members, counters } = this.parts;
    const row = roster.get(nodeId);
    if (row === undefined || isGone(row.record.state)) return;
    if (row.record.state !== 'suspect') counters.suspicionsRaised++;
    members.learn({ ...row.record, state: 'suspect', accusers: [settings.nodeId] }, nowMs);
    row.isAccusedHere = true;
  }

  private endSuspicions(nowMs: number): void {
    const { roster, settings, members, counters } = this.parts;
    const { nodes } = roster;
    const fullMs = settings.suspicionMs ?? defaultSuspicionMs(settings.periodMs, nodes);
    for (const { record, suspectedMs } of roster.all()) {
      if (record.state !== 'suspect') continue;
      if (nowMs - suspectedMs < suspicionTimeoutMs(fullMs, record.accusers.length, nodes)) continue;
      counters.deathsDeclared++;
      members.learn({ ...record, state: 'dead', accusers: [] }, nowMs);
    }
  }

  private beginPeriod(nowMs: number): void {
    const { settings, own, courier, prober, exchange, counters } = this.parts;
    const { periodMs } = settings;
    counters.periods++;
    this.nextPeriodMs += periodMs;
    if (this.nextPeriodMs <= nowMs) this.nextPeriodMs = nowMs + periodMs;
    own.beat();
    courier.publishFacts(nowMs);
    if (this.link.isAway) return;
    prober.begin(nowMs);
    exchange.beginDue(nowMs);
  }
}
