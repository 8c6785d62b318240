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
import { isAcknowledged, type RecordedOperation } from '../../../src/tools/checker/index.js';

export const sides = ['majority', 'minority', 'none'] as const;
/**
 * The side of a fault, such as a partition, that a host is on. `none` means that the fault has no sides, or that the
 * host is on neither (its node is down).
 */
export type FaultSide = (typeof sides)[number];

export type FaultInfo = {
  readonly kind: string;
  /** A human-readable description. */
  readonly description: string;
  /** The side of each host. Hosts that are not listed are on side `none`. */
  readonly sides: Readonly<Record<string, FaultSide>>;
};

/** `toMs` is `Infinity` while the fault is active. */
export type TimedFault = FaultInfo & { readonly fromMs: number; readonly toMs: number };

export type ProbeShare = { readonly ok: number; readonly all: number };

export const probeKinds = ['linearizable', 'lease', 'quorum', 'one', 'write'] as const;
export type ProbeKind = (typeof probeKinds)[number];

/** Success counts by probe kind and side. Combinations without a probe are omitted. */
export type ProbeShares = Partial<Record<ProbeKind, Partial<Record<FaultSide, ProbeShare>>>>;

export type WindowStatistics = {
  readonly fault: TimedFault;
  /** The number of operations called within the window that got a definite response. */
  readonly okOperations: number;
  readonly shares: ProbeShares;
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
const maxResponseDelayMs = 10_000;

class AckSequence {
  firstMs: number | undefined;
  /** The time of the first acknowledged write after the end of the window. */
  resumedMs: number | undefined;
  longestMs = 0;
  private lastMs: number;

  constructor(fromMs: number) {
    this.lastMs = fromMs;
  }

  recordAck(atMs: number, toMs: number, isCalledWithin: boolean): void {
    if (isCalledWithin) this.firstMs ??= atMs;
    if (this.resumedMs !== undefined) return;
    this.longestMs = Math.max(this.longestMs, atMs - this.lastMs);
    this.lastMs = Math.max(this.lastMs, atMs);
    if (atMs >= toMs) this.resumedMs = atMs;
  }

  /** The longest gap. If writes have not resumed, the gap that is still open counts too. */
  longestGapUntil(nowMs: number): number {
    return this.resumedMs === undefined ? Math.max(this.longestMs, nowMs - this.lastMs) : this.longestMs;
  }
}

/** The statistics of one window. */
class WindowTracker {
  toMs = Number.POSITIVE_INFINITY;
  okOperations = 0;
  private shares: Partial<Record<ProbeKind, Partial<Record<FaultSide, { ok: number; all: number }>>>> = {};
  private observedMs: number;
  private readonly shards: Map<number, AckSequence>;
  private readonly hosts: Map<string, AckSequence>;
  private readonly overall: AckSequence;

  constructor(
    private readonly info: FaultInfo,
    private readonly fromMs: number,
    shards: readonly number[],
    hosts: readonly string[],
  ) {
    this.shards = new Map(shards.map((shard) => [shard, new AckSequence(fromMs)]));
    this.hosts = new Map(hosts.map((host) => [host, new AckSequence(fromMs)]));
    this.overall = new AckSequence(fromMs);
    this.observedMs = fromMs;
  }

  /**
   * Records when the fault was observed to be active, and resets the probe counts, because earlier probes do not show
   * its effect.
   */
  markObserved(atMs: number): void {
    this.observedMs = atMs;
    this.shares = {};
  }

  get fault(): TimedFault {
    return { ...this.info, fromMs: this.fromMs, toMs: this.toMs };
  }

  add(operation: RecordedOperation): void {
    const { startMs, endMs, shard, host } = operation;
    const isCalledWithin = startMs >= this.fromMs && startMs < this.toMs;
    if (isCalledWithin) this.countCall(operation);
    if (!isAcknowledged(operation) || endMs < this.fromMs) return;
    const isCalledAfterStart = startMs >= this.fromMs;
    for (const sequence of [this.shards.get(shard), this.hosts.get(host), this.overall]) {
      sequence?.recordAck(endMs, this.toMs, isCalledAfterStart);
    }
  }

  private countCall({ workload, call, outcome, host, startMs, endMs }: RecordedOperation): void {
    const isOk = outcome.kind === 'ok' || outcome.kind === 'refused';
    if (isOk) this.okOperations++;
    // A probe that completed after the fault ended may have been served by the healed cluster.
    if (workload !== 'probe' || startMs < this.observedMs || endMs > this.toMs) return;
    const kind = call.op === 'get' ? call.level : 'write';
    const side = this.info.sides[host] ?? 'none';
    this.shares[kind] ??= {};
    const sharesBySide = this.shares[kind];
    sharesBySide[side] ??= { ok: 0, all: 0 };
    const share = sharesBySide[side];
    share.all++;
    if (isOk) share.ok++;
  }

  /** Whether no later operation can change the statistics. */
  isDone(nowMs: number): boolean {
    if (nowMs < this.toMs + maxResponseDelayMs) return false;
    return [...this.shards.values(), ...this.hosts.values()].every(({ resumedMs }) => resumedMs !== undefined);
  }

  stats(nowMs: number): WindowStatistics {
    const shards = [...this.shards.values()];
    const firstAcksMs = shards.map(({ firstMs }) => firstMs ?? Number.POSITIVE_INFINITY);
    const failedOverMs = highest(firstAcksMs);
    return {
      fault: this.fault,
      okOperations: this.okOperations,
      shares: this.shares,
      failOverMs: failedOverMs < this.toMs ? failedOverMs - this.fromMs : null,
      recoveryMs: this.recoveryTimeOf(shards),
      hostsRecoveryMs: this.recoveryTimeOf([...this.hosts.values()]),
      longestShardMs: highest(
        shards.map((sequence) => sequence.longestGapUntil(nowMs)),
        0,
      ),
      longestMs: this.overall.longestGapUntil(nowMs),
    };
  }

  private recoveryTimeOf(sequences: readonly AckSequence[]): number | null {
    const resumedTimesMs = sequences.map(({ resumedMs }) => resumedMs ?? Number.POSITIVE_INFINITY);
    const lastMs = highest(resumedTimesMs);
    return Number.isFinite(lastMs) ? lastMs - this.toMs : null;
  }
}

export type OpenWindow = {
  /** Records when the fault was observed to be active. The default is the start of the window. */
  markObserved(atMs: number): void;
  /** The number of operations called within the window that have had a definite response so far. */
  okOperations(): number;
  /** Closes the window and returns its fault. */
  end(toMs: number): TimedFault;
  /** Discards the window, as if the fault had never begun. */
  discard(): void;
};

export class AvailabilityTracker {
  private windows: readonly WindowTracker[] = [];
  private activeWindows: WindowTracker[] = [];
  private latestMs = 0;

  constructor(
    private readonly shards: readonly number[],
    private readonly hosts: readonly string[],
  ) {}

  begin(info: FaultInfo, fromMs: number): OpenWindow {
    const window = new WindowTracker(info, fromMs, this.shards, this.hosts);
    this.windows = [...this.windows, window];
    this.activeWindows.push(window);
    return {
      markObserved: (atMs) => window.markObserved(atMs),
      okOperations: () => window.okOperations,
      end(toMs) {
        window.toMs = Math.min(window.toMs, toMs);
        return window.fault;
      },
      discard: () => {
        this.windows = this.windows.filter((other) => other !== window);
        this.activeWindows = this.activeWindows.filter((other) => other !== window);
      },
    };
  }

  /** Operations must be added in order of completion. */
  add(operation: RecordedOperation): void {
    this.latestMs = Math.max(this.latestMs, operation.endMs);
    if (this.activeWindows.length === 0) return;
    for (const window of this.activeWindows) window.add(operation);
    if (this.activeWindows.some((window) => window.isDone(this.latestMs))) {
      this.activeWindows = this.activeWindows.filter((window) => !window.isDone(this.latestMs));
    }
  }

  get faults(): readonly TimedFault[] {
    return this.windows.map(({ fault }) => fault);
  }

  stats(): readonly WindowStatistics[] {
    return this.windows.map((window) => window.stats(this.latestMs));
  }
}

/** Computes the same statistics from a complete history. */
export function availabilityOf(
  faults: readonly TimedFault[],
  operations: readonly RecordedOperation[],
  shards: readonly number[],
  hosts: readonly string[],
): readonly WindowStatistics[] {
  const availability = new AvailabilityTracker(shards, hosts);
  for (const { fromMs, toMs, ...info } of faults) availability.begin(info, fromMs).end(toMs);
  for (const operation of [...operations].sort((a, b) => a.endMs - b.endMs)) availability.add(operation);
  return availability.stats();
}
