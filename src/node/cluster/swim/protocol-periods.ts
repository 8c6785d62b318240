/**
 * SWIM's protocol periods. Each period ends one probe and starts the next. A member that stays silent is suspected,
 * then declared dead.
 *
 * Invariants:
 * 1. There is never more than one timer, whatever the number of members.
 * 2. A failed probe raises a suspicion, and a suspicion ends in death, only if this node's own link worked meanwhile:
 *    the bus was connected, some message arrived during the probe, and the timers fired on time.
 */
import type { NodeId, Timer } from '../../../base/index.js';
import type { GossipContext } from './context.js';
import { measureBusyTime } from './counters.js';
import { LocalLinkHealth } from './local-link-health.js';
import type { GossipMembership } from './membership.js';
import { defaultSuspicionMs, suspicionTimeoutMs } from './options.js';
import { randomFraction } from './random-selection.js';
import { isDeadOrLeft } from './record.js';

export type ProtocolPeriodsDeps = GossipContext & {
  readonly members: GossipMembership;
};

const settlePeriods = 2;

export class ProtocolPeriods {
  private readonly linkHealth: LocalLinkHealth;
  private timer: Timer | undefined;
  private nextPeriodMs = 0;
  private running = false;

  constructor(private readonly deps: ProtocolPeriodsDeps) {
    this.linkHealth = new LocalLinkHealth(settlePeriods * deps.settings.periodMs);
  }

  get isRunning(): boolean {
    return this.running;
  }

  start(): void {
    const { clock, random, settings, exchange, gossipSender } = this.deps;
    this.running = true;
    const nowMs = clock.nowMs();
    // Jitter keeps nodes that start together from probing in lockstep.
    this.nextPeriodMs = nowMs + randomFraction(random) * settings.periodMs;
    exchange.scheduleNext(nowMs);
    gossipSender.publishMetadata(nowMs);
    gossipSender.broadcast('hello');
    this.armTimer();
  }

  stop(): void {
    this.running = false;
    this.dropProbe();
  }

  /** Abandons the probe in flight without a verdict. */
  dropProbe(): void {
    this.deps.prober.takeUnackedProbe();
    this.armTimer();
  }

  private get isProbing(): boolean {
    return this.running && this.deps.ownRecord.record.state === 'alive';
  }

  /** Sets the one timer to whatever is due next. */
  armTimer(): void {
    this.timer?.cancel();
    this.timer = undefined;
    if (!this.isProbing) return;
    const { clock, prober, counters } = this.deps;
    const dueMs = Math.min(this.nextPeriodMs, prober.directAckDeadlineMs);
    this.timer = clock.after(Math.max(0, dueMs - clock.nowMs()), () =>
      measureBusyTime(counters, clock, () => this.tick(dueMs)),
    );
  }

  private tick(dueMs: number): void {
    const { clock, settings, prober } = this.deps;
    this.timer = undefined;
    // A timer may fire slightly early. Treat its deadline as reached, or it would be rearmed over and over.
    const nowMs = Math.max(dueMs, clock.nowMs());
    const lateMs = nowMs - dueMs;
    // A late timer means that this node stalled, not its peers. Their messages are still waiting to be read.
    if (lateMs > settings.pingTimeoutMs) this.discountLocalStall(lateMs, nowMs);
    this.checkConnection(nowMs);
    if (nowMs >= this.nextPeriodMs) {
      this.endPeriod(nowMs);
      this.beginPeriod(nowMs);
    } else if (nowMs >= prober.directAckDeadlineMs) prober.probeIndirectly();
    this.armTimer();
  }

  /** Excludes a period of local trouble from the running probe and suspicions. */
  private discountLocalStall(durationMs: number, nowMs: number): void {
    this.deps.counters.timesAway++;
    this.deps.prober.takeUnackedProbe();
    this.linkHealth.startSettling(nowMs);
    for (const entry of this.deps.roster.all()) entry.suspectedMs += durationMs;
  }

  checkConnection(nowMs: number): void {
    if (!this.deps.bus.isConnected('raft')) this.onLinkLost(nowMs);
    else if (this.linkHealth.isDown) this.deps.gossipSender.sendEchoToSelf();
  }

  private onLinkLost(nowMs: number): void {
    if (!this.linkHealth.markDown(nowMs)) return;
    this.deps.prober.takeUnackedProbe();
    this.deps.logger.info({}, 'no heartbeats are arriving over NATS: failure detection is paused until they do');
  }

  /** Called for any incoming message, which proves that this node's own link works. */
  onMessageReceived(nowMs: number): void {
    const downMs = this.linkHealth.recordMessageReceived(nowMs);
    if (downMs === 0) return;
    this.discountLocalStall(downMs, nowMs);
    this.deps.exchange.startWithRandomMember();
  }

  private endPeriod(nowMs: number): void {
    const { linkHealth } = this;
    const probe = this.deps.prober.takeUnackedProbe();
    if (probe !== undefined) {
      this.deps.counters.probesFailed++;
      if (linkHealth.lastReceivedMs < probe.sentMs) this.onLinkLost(nowMs);
      // Require an indirect probe: a late timer may have left no time for one.
      else if (probe.isIndirect && linkHealth.canSuspectOthers(nowMs)) this.suspect(probe.target, nowMs);
    }
    // Suspects are declared dead only if this node's own link worked: the probe was acknowledged, or other messages
    // arrived while it failed.
    if (linkHealth.canSuspectOthers(nowMs)) this.expireSuspicions(nowMs);
  }

  private suspect(nodeId: NodeId, nowMs: number): void {
    const { roster, settings, members, counters } = this.deps;
    const entry = roster.get(nodeId);
    if (entry === undefined || isDeadOrLeft(entry.record.state)) return;
    if (entry.record.state !== 'suspect') counters.suspicionsRaised++;
    members.merge({ ...entry.record, state: 'suspect', accusers: [settings.nodeId] }, nowMs);
    entry.isSuspectedLocally = true;
  }

  private expireSuspicions(nowMs: number): void {
    const { roster, settings, members, counters } = this.deps;
    const { nodeCount } = roster;
    const maxTimeoutMs = settings.suspicionMs ?? defaultSuspicionMs(settings.periodMs, nodeCount);
    for (const { record, suspectedMs } of roster.all()) {
      if (record.state !== 'suspect') continue;
      if (nowMs - suspectedMs < suspicionTimeoutMs(maxTimeoutMs, record.accusers.length, nodeCount)) continue;
      counters.deathsDeclared++;
      members.merge({ ...record, state: 'dead', accusers: [] }, nowMs);
    }
  }

  private beginPeriod(nowMs: number): void {
    const { settings, ownRecord, gossipSender, prober, exchange, counters } = this.deps;
    const { periodMs } = settings;
    counters.periods++;
    this.nextPeriodMs += periodMs;
    if (this.nextPeriodMs <= nowMs) this.nextPeriodMs = nowMs + periodMs;
    ownRecord.incrementHeartbeat();
    gossipSender.publishMetadata(nowMs);
    if (this.linkHealth.isDown) return;
    prober.probeNext(nowMs);
    exchange.startIfDue(nowMs);
  }
}
