/**
 * Measures availability during each fault and the recovery time after it. Operations are consumed in order of
 * completion and are not stored.
 *
 * - A *window* is the time from the start to the end of one fault. Windows may overlap, and each counts the operations
 *   within it.
 * - *Shares* are the success rates of the probe operations that were called while the fault was observed to be active.
 *   They are grouped by the side (majority or minority) that the client's host is on.
 * - A shard counts as available when it acknowledges a write from any client. The write rate therefore limits the
 *   resolution of all times.
 */
import { highest } from '../../../src/base/index.js';
import { isAcknowledged, type Operation } from './operation.js';

export const sides = ['majority', 'minority', 'none'] as const;
/**
 * The side of a fault, such as a partition, that a host is on. `none` means that the fault has no sides, or that the
 * host is on neither (its node is down).
 */
export type Side = (typeof sides)[number];

export type FaultFacts = {
  readonly kind: string;
  /** A human-readable description. */
  readonly description: string;
  /** The side of each host. Hosts that are not listed are on side `none`. */
  readonly sides: Readonly<Record<string, Side>>;
};

/** `toMs` is `Infinity` while the fault is active. */
export type Fault = FaultFacts & { readonly fromMs: number; readonly toMs: number };

export type Share = { readonly ok: number; readonly all: number };

export const probeKinds = ['linearizable', 'lease', 'quorum', 'one', 'write'] as const;
export type ProbeKind = (typeof probeKinds)[number];

/** Success counts by probe kind and side. Combinations without a probe are omitted. */
export type Shares = Partial<Record<ProbeKind, Partial<Record<Side, Share>>>>;

export type WindowStatistics = {
  readonly fault: Fault;
  /** The number of operations called within the window that got a definite response. */
  readonly okOperations: number;
  readonly shares: Shares;
  /**
   * The time from the start of the fault until every shard had acknowledged a write called after it. Null if the fault
   * ended first.
   */
  readonly failOverMs: number | null;
  /** The time from the end of the fault until every shard had acknowledged a write. Null if that never happened. */
  readonly recoveryMs: number | null;
  /**
   * The time from the end of the fault until every host's client had a write acknowledged. Null if that never happened.
   */
  readonly hostsRecoveryMs: number | null;
  /**
   * The longest gap between acknowledged writes on any one shard, from the start of the fault to the first write after
   * its end.
   */
  readonly longestShardMs: number;
  /** The longest gap without an acknowledged write on any shard at all, over the same period. */
  readonly longestMs: number;
};

/** How long after the end of a window a response to one of its calls may still arrive. */
const lateMs = 10_000;

class AckSequence {
  firstMs: number | undefined;
  /** The time of the first acknowledged write after the end of the window. */
  resumedMs: number | undefined;
  longestMs = 0;
  private lastMs: number;

  constructor(fromMs: number) {
    this.lastMs = fromMs;
  }

  note(atMs: number, toMs: number, isCalledWithin: boolean): void {
    if (isCalledWithin) this.firstMs ??= atMs;
    if (this.resumedMs !== undefined) return;
    this.longestMs = Math.max(this.longestMs, atMs - this.lastMs);
    this.lastMs = Math.max(this.lastMs, atMs);
    if (atMs >= toMs) this.resumedMs = atMs;
  }

  /** The longest gap. If writes have not resumed, the gap that is still open counts too. */
  longestUntil(nowMs: number): number {
    return this.resumedMs === undefined ? Math.max(this.longestMs, nowMs - this.lastMs) : this.longestMs;
  }
}

/** The statistics of one window. */
class Window {
  toMs = Number.POSITIVE_INFINITY;
  okOperations = 0;
  private shares: Partial<Record<ProbeKind, Partial<Record<Side, { ok: number; all: number }>>>> = {};
  private seenMs: number;
  private readonly shards: Map<number, AckSequence>;
  private readonly hosts: Map<string, AckSequence>;
  private readonly all: AckSequence;

  constructor(
    private readonly facts: FaultFacts,
    private readonly fromMs: number,
    shards: readonly number[],
    hosts: readonly string[],
  ) {
    this.shards = new Map(shards.map((shard) => [shard, new AckSequence(fromMs)]));
    this.hosts = new Map(hosts.map((host) => [host, new AckSequence(fromMs)]));
    this.all = new AckSequence(fromMs);
    this.seenMs = fromMs;
  }

  /**
   * Records when the fault was observed to be active, and resets the probe counts, because earlier probes do not show
   * its effect.
   */
  seen(atMs: number): void {
    this.seenMs = atMs;
    this.shares = {};
  }

  get fault(): Fault {
    return { ...this.facts, fromMs: this.fromMs, toMs: this.toMs };
  }

  add(operation: Operation): void {
    const { startMs, endMs, shard, host } = operation;
    const isCalledWithin = startMs >= this.fromMs && startMs < this.toMs;
    if (isCalledWithin) this.countCall(operation);
    if (!isAcknowledged(operation) || endMs < this.fromMs) return;
    const isNew = startMs >= this.fromMs;
    for (const stretch of [this.shards.get(shard), this.hosts.get(host), this.all]) {
      stretch?.note(endMs, this.toMs, isNew);
    }
  }

  private countCall({ workload, call, outcome, host, startMs, endMs }: Operation): void {
    const isOk = outcome.kind === 'ok' || outcome.kind === 'refused';
    if (isOk) this.okOperations++;
    // A probe that completed after the fault ended may have been served by the healed cluster.
    if (workload !== 'probe' || startMs < this.seenMs || endMs > this.toMs) return;
    const kind = call.op === 'get' ? call.level : 'write';
    const side = this.facts.sides[host] ?? 'none';
    this.shares[kind] ??= {};
    const ofKind = this.shares[kind];
    ofKind[side] ??= { ok: 0, all: 0 };
    const share = ofKind[side];
    share.all++;
    if (isOk) share.ok++;
  }

  /** Whether no later operation can change the statistics. */
  isDone(nowMs: number): boolean {
    if (nowMs < this.toMs + lateMs) return false;
    return [...this.shards.values(), ...this.hosts.values()].every(({ resumedMs }) => resumedMs !== undefined);
  }

  figures(nowMs: number): WindowStatistics {
    const shards = [...this.shards.values()];
    const firsts = shards.map(({ firstMs }) => firstMs ?? Number.POSITIVE_INFINITY);
    const failedOverMs = highest(firsts);
    return {
      fault: this.fault,
      okOperations: this.okOperations,
      shares: this.shares,
      failOverMs: failedOverMs < this.toMs ? failedOverMs - this.fromMs : null,
      recoveryMs: this.sinceEnd(shards),
      hostsRecoveryMs: this.sinceEnd([...this.hosts.values()]),
      longestShardMs: highest(
        shards.map((stretch) => stretch.longestUntil(nowMs)),
        0,
      ),
      longestMs: this.all.longestUntil(nowMs),
    };
  }

  private sinceEnd(stretches: readonly AckSequence[]): number | null {
    const resumed = stretches.map(({ resumedMs }) => resumedMs ?? Number.POSITIVE_INFINITY);
    const lastMs = highest(resumed);
    return Number.isFinite(lastMs) ? lastMs - this.toMs : null;
  }
}

export type OpenWindow = {
  /** Records when the fault was observed to be active. The default is the start of the window. */
  seen(atMs: number): void;
  /** The number of operations called within the window that have had a definite response so far. */
  okOperations(): number;
  /** Closes the window and returns its fault. */
  end(toMs: number): Fault;
  /** Discards the window, as if the fault had never begun. */
  drop(): void;
};

export class Availability {
  private windows: readonly Window[] = [];
  private active: Window[] = [];
  private latestMs = 0;

  constructor(
    private readonly shards: readonly number[],
    private readonly hosts: readonly string[],
  ) {}

  begin(facts: FaultFacts, fromMs: number): OpenWindow {
    const window = new Window(facts, fromMs, this.shards, this.hosts);
    this.windows = [...this.windows, window];
    this.active.push(window);
    return {
      seen: (atMs) => window.seen(atMs),
      okOperations: () => window.okOperations,
      end(toMs) {
        window.toMs = Math.min(window.toMs, toMs);
        return window.fault;
      },
      drop: () => {
        this.windows = this.windows.filter((each) => each !== window);
        this.active = this.active.filter((each) => each !== window);
      },
    };
  }

  /** Operations must be added in order of completion. */
  add(operation: Operation): void {
    this.latestMs = Math.max(this.latestMs, operation.endMs);
    if (this.active.length === 0) return;
    for (const window of this.active) window.add(operation);
    if (this.active.some((window) => window.isDone(this.latestMs))) {
      this.active = this.active.filter((window) => !window.isDone(this.latestMs));
    }
  }

  get faults(): readonly Fault[] {
    return this.windows.map(({ fault }) => fault);
  }

  figures(): readonly WindowStatistics[] {
    return this.windows.map((window) => window.figures(this.latestMs));
  }
}

/** Computes the same statistics from a complete history. */
export function availabilityOf(
  faults: readonly Fault[],
  operations: readonly Operation[],
  shards: readonly number[],
  hosts: readonly string[],
): readonly WindowStatistics[] {
  const availability = new Availability(shards, hosts);
  for (const { fromMs, toMs, ...facts } of faults) availability.begin(facts, fromMs).end(toMs);
  for (const operation of [...operations].sort((a, b) => a.endMs - b.endMs)) availability.add(operation);
  return availability.figures();
}
