/**
 * Paces long background work, and holds the share of the time that each kind of it gets. The work runs in short slices
 * with pauses between them.
 *
 * Invariants:
 * 1. The event loop gets a turn after every slice, so a foreground operation waits for one slice at most.
 * 2. Foreground operations lengthen the pauses, but the work keeps the minimum share of its priority. A
 *    `CoreGate` adds waits of its own.
 */
import { type Clock, pause } from '../clock.js';
import type { CoreGate } from './core-gate.js';

/** The work keeps the event loop for this long before it yields. */
const workSliceMs = 1;

/**
 * Returns the pause after a slice. `foregroundOperations` counts the foreground operations since the previous pause began,
 * and `jobCount` the jobs that divide the share.
 */
type PausePolicy = (workedMs: number, foregroundOperations: number, jobCount: number) => number;

/** About as long as a write takes, so that an operation that meets the work finishes without meeting it again. */
const pauseMsPerOperation = 4;
/** Where a `CoreGate` already makes a job wait while operations run, they count for less. */
const gatedOperationWeight = 0.25;
/** A long slice has probably waited for the disk or the network, and has not used the processor. */
const maxPauseMs = 60;

/** Full speed on an idle node. Every foreground operation adds to the pause, until the work is down to `minShare`. */
const pausePolicyWithMinShare =
  (minShare: number): PausePolicy =>
  (workedMs, foregroundOperations, jobCount) =>
    Math.min(
      jobCount * foregroundOperations * pauseMsPerOperation,
      (jobCount * workedMs) / minShare - workedMs,
      jobCount * maxPauseMs,
    );

/** The cap on an idle node, where a long slice has probably waited for the disk. */
const maxIdleMaintenancePauseMs = 20;
/**
 * On an overloaded node every slice is long, because it queues with the foreground's reads. With short pauses the work
 * would then take as large a share as a busy client.
 */
const maxBusyMaintenancePauseMs = 500;

const postponedPauseMs = 200;

const pausePolicyByPriority = {
  /** Sending snapshots, all of them together. Much of that time is spent waiting for the engine. */
  transfer: pausePolicyWithMinShare(0.5),
  /** Receiving or installing a snapshot, and a removal that other work waits for. */
  snapshot: pausePolicyWithMinShare(0.2),
  /** Reading checkpoints for a backup, all of them together. */
  backup: pausePolicyWithMinShare(0.2),
  /** Deleting a replica that has left the node. Deleting a key costs as much as sending it. */
  removal: pausePolicyWithMinShare(0.05),
  /** The same while replicas move. It does not stop, because a move may be stuck. */
  postponed: () => postponedPauseMs,
  /** Work that leaves even an idle node mostly free: a quarter of the time, and a tenth beside foreground operations. */
  maintenance: (workedMs, foregroundOperations) =>
    foregroundOperations === 0
      ? Math.min(3 * workedMs, maxIdleMaintenancePauseMs)
      : Math.min(9 * workedMs, maxBusyMaintenancePauseMs),
} satisfies Record<string, PausePolicy>;

type Priority = keyof typeof pausePolicyByPriority;

/** Returns a counter of foreground operations, which never falls. */
export type ForegroundCounter = () => number;

/** What long-running work calls between its slices. */
export type Pacer = { pace(): Promise<void> };

/** Paces one job, which starts at construction. Call `pace` after every few hundred microseconds of work. */
export class BackgroundPacer implements Pacer {
  private resumedAtMs: number;
  /** The part of the time since `resumedAtMs` in which the job did not work. */
  private waitedMs = 0;
  private lastForegroundCount: number;

  /** Without `foregroundCount`, the job gets the share of an idle node under any load. */
  constructor(
    private readonly clock: Clock,
    private readonly priority: Priority = 'maintenance',
    private readonly foregroundCount: ForegroundCounter = () => 0,
    private readonly coreGate?: CoreGate,
    private readonly jobCount: () => number = () => 1,
  ) {
    this.lastForegroundCount = foregroundCount();
    this.resumedAtMs = clock.nowMs();
  }

  /**
   * Counts a wait for another paced job as a pause. If it counted as work, the two ends of a transfer would lengthen
   * each other's pauses.
   */
  recordWait(waitedMs: number): void {
    this.waitedMs += waitedMs;
  }

  async pace(): Promise<void> {
    const workedMs = this.clock.nowMs() - this.resumedAtMs - this.waitedMs;
    if (workedMs < workSliceMs) return;
    // Operations that arrive during a pause count towards the next one, so the pauses grow under a steady load.
    const foregroundCount = this.foregroundCount();
    const foregroundOperations = foregroundCount - this.lastForegroundCount;
    this.lastForegroundCount = foregroundCount;
    if (foregroundOperations > 0) this.coreGate?.recordForeground();
    const coreGate = this.coreGate?.isActive === true ? this.coreGate : undefined;
    const pausePolicy: PausePolicy = pausePolicyByPriority[this.priority];
    const weightedOperations =
      foregroundOperations * (coreGate?.hasDelayedRecently === true ? gatedOperationWeight : 1);
    const pauseMs = pausePolicy(workedMs, weightedOperations, this.jobCount()) - this.waitedMs;
    if (pauseMs > 0) await pause(this.clock, pauseMs);
    else await new Promise<void>((resolve) => this.clock.defer(resolve));
    if (coreGate !== undefined) await coreGate.pass(workedMs, this.waitedMs + Math.max(0, pauseMs));
    this.resumedAtMs = this.clock.nowMs();
    this.waitedMs = 0;
  }
}

/**
 * Concurrent jobs that divide one share of a busy node's time. Unlike the jobs of a `TurnQueue`, they overlap on an idle
 * node, and one that waits for another node does not hold up the others.
 */
export class PacerGroup {
  private jobCount = 0;

  constructor(
    private readonly clock: Clock,
    private readonly priority: Priority,
    private readonly foregroundCount: ForegroundCounter,
    private readonly coreGate?: CoreGate,
  ) {}

  async run<T>(job: (pacer: BackgroundPacer) => Promise<T>): Promise<T> {
    this.jobCount++;
    try {
      const jobCount = (): number => this.jobCount;
      return await job(new BackgroundPacer(this.clock, this.priority, this.foregroundCount, this.coreGate, jobCount));
    } finally {
      this.jobCount--;
    }
  }
}

/** Lets concurrent jobs take turns at their slices, so that together they use no more time than one. */
export class TurnQueue {
  /** Resolves when the last turn that was requested has ended. */
  private lastTurnEnded: Promise<void> = Promise.resolve();

  /** `pace` pauses after a slice of any job, before the next turn begins. */
  constructor(private readonly pace: () => Promise<void>) {}

  async run(job: (pacer: Pacer) => Promise<void>): Promise<void> {
    let endTurn: (() => void) | undefined;
    const pace = async (): Promise<void> => {
      if (endTurn !== undefined) await this.pace();
      endTurn?.();
      endTurn = await this.waitForTurn();
    };
    try {
      await job({ pace });
    } finally {
      endTurn?.();
    }
  }

  /** Resolves to the function that ends the turn. */
  private waitForTurn(): Promise<() => void> {
    return new Promise((resolveStarted) => {
      this.lastTurnEnded = this.lastTurnEnded.then(
        () => new Promise<void>((resolveEnded) => resolveStarted(resolveEnded)),
      );
    });
  }
}
