/**
 * Checks a cluster from outside, as `kvctl check` does: it runs four workloads in one empty bucket, injects no fault,
 * and knows of none.
 *
 * 1. The verdict is `passed` only if every workload wrote something and all that it recorded was checked.
 * 2. Memory grows with the number of operations only, because each element of the set and each transfer is verified again
 *    at the end. The caller limits that number.
 */
import { type Clock, pauseUnlessAborted, type Random, seededRandom } from '../../base/index.js';
import { pluralize } from '../../base/text/index.js';
import type { KeyClient } from '../../client/core/index.js';
import type { Consistency } from '../../protocol/calls/index.js';
import type { ClusterMap } from '../../protocol/wire/index.js';
import { Caller, runTimestampMs } from './caller.js';
import { type HistoryViolation, isAcknowledged, type RecordedOperation, type WorkloadName } from './operation.js';
import { RotatingWorkload } from './rotating-workload.js';
import { ShardKeys } from './shard-keys.js';
import type { CheckedWorkload, WorkloadContext, WorkloadReport } from './workload.js';
import { CounterPlan } from './workloads/counters.js';
import { type ReadChooser, RegisterPlan } from './workloads/registers.js';
import { SetPlan } from './workloads/sets.js';
import { TransferWorkload } from './workloads/transfers.js';

export type CheckClient = { readonly name: string; readonly server: string; readonly client: KeyClient };

/** A refused compare-and-swap is a definite response, so it counts as ok. */
type OutcomeCounts = { ok: number; failed: number; unknown: number };

/** The operations that ended since the last report. */
export type CheckProgress = Readonly<OutcomeCounts> & {
  readonly elapsedMs: number;
  /** The clients of which no operation succeeded. Empty once the load has stopped. */
  readonly stalledClients: readonly string[];
  /** Since the start. */
  readonly violationCount: number;
};

type ClusterCheckOptions = {
  readonly clock: Clock;
  readonly random: Random;
  readonly clients: readonly CheckClient[];
  readonly map: Pick<ClusterMap, 'shards'>;
  readonly bucket: string;
  readonly durationMs: number;
  /** Operations per second, of all clients together. Reading back comes on top. */
  readonly rate: number;
  readonly consistency: Consistency;
  /** The timeout of one operation. */
  readonly timeoutMs: number;
  /** How long the final reads are retried. */
  readonly waitMs: number;
  /** Ends the load early. */
  readonly signal: AbortSignal;
  readonly onProgress: (progress: CheckProgress) => void;
  readonly onLoadEnd: () => void;
};

export type ClusterCheckResult = {
  readonly verdict: 'passed' | 'violated' | 'inconclusive';
  readonly consistency: Consistency;
  /** How long the load ran. */
  readonly durationMs: number;
  readonly operations: OutcomeCounts;
  /** The number of failed and unknown operations, by error code. */
  readonly errors: Readonly<Record<string, number>>;
  /** The longest time of the load in which no client had a write acknowledged. */
  readonly longestWithoutWriteMs: number;
  readonly clients: readonly (Pick<CheckClient, 'name' | 'server'> &
    OutcomeCounts & { readonly longestWithoutWriteMs: number })[];
  readonly violationCount: number;
  readonly violatedWorkloads: readonly WorkloadName[];
  /** The first violations that were found. */
  readonly violations: readonly HistoryViolation[];
  /** What could not be checked, in sentences. */
  readonly unchecked: readonly string[];
  /** False if the cluster did not answer the final reads in time. */
  readonly isReadBack: boolean;
};

/** Each workload's share of the rate. */
const shares = { register: 0.5, counter: 0.15, set: 0.2, transfer: 0.15 };
const progressMs = 1000;
const maxKeptViolations = 10;
/** Creating the accounts and reading their journals involves up to twelve shards at once. */
const minAttemptMs = 5000;

/** The outcomes of one client's operations, or of all. */
class Tally {
  readonly counts: OutcomeCounts = { ok: 0, failed: 0, unknown: 0 };
  longestWithoutWriteMs = 0;
  private reportedCounts = { ...this.counts };
  private lastWriteMs = 0;

  count({ outcome: { kind } }: RecordedOperation): void {
    this.counts[kind === 'refused' ? 'ok' : kind]++;
  }

  /** Call this at each acknowledged write, and when the load stops. */
  endGap(timestampMs: number): void {
    this.longestWithoutWriteMs = Math.max(this.longestWithoutWriteMs, Math.round(timestampMs - this.lastWriteMs));
    this.lastWriteMs = timestampMs;
  }

  /** The counts since the last call. */
  takeRecent(): OutcomeCounts {
    const [counts, before] = [this.counts, this.reportedCounts];
    this.reportedCounts = { ...counts };
    return {
      ok: counts.ok - before.ok,
      failed: counts.failed - before.failed,
      unknown: counts.unknown - before.unknown,
    };
  }
}

export const checkCluster = (options: ClusterCheckOptions): Promise<ClusterCheckResult> =>
  new ClusterCheck(options).run();

class ClusterCheck {
  private readonly total = new Tally();
  private readonly tallies: ReadonlyMap<string, Tally>;
  private readonly errors: Record<string, number> = {};
  private readonly writingWorkloads = new Set<WorkloadName>();
  private readonly violations: HistoryViolation[] = [];
  private readonly violatedWorkloads = new Set<WorkloadName>();
  private violationCount = 0;
  private isLoading = true;
  private readonly startedMs: number;
  private readonly context: WorkloadContext;

  constructor(private readonly options: ClusterCheckOptions) {
    const { clock, random, clients, map, bucket, timeoutMs, waitMs } = options;
    this.tallies = new Map(clients.map(({ name }) => [name, new Tally()]));
    const shards = new ShardKeys(map, bucket);
    this.startedMs = clock.nowMs();
    const report = (violation: HistoryViolation): void => {
      this.violatedWorkloads.add(violation.workload);
      if (this.violationCount++ < maxKeptViolations) this.violations.push(violation);
    };
    const deps = {
      clock,
      bucket,
      usesApi: false,
      startedMs: this.startedMs,
      shardOf: (key: string) => shards.shardOf(key),
      record: (operation: RecordedOperation) => this.record(operation),
      report,
    };
    this.context = {
      clock,
      callers: clients.map(({ name, server, client }) => new Caller(name, server, client, deps)),
      shards,
      runName: bucket,
      timeoutMs,
      limits: { readBackMs: waitMs, attemptMs: Math.max(timeoutMs, minAttemptMs) },
      newRandom: () => seededRandom(random.nextU32()),
      waitUntilWritable: async () => {},
      report,
    };
  }

  async run(): Promise<ClusterCheckResult> {
    const { clock, signal, onLoadEnd } = this.options;
    const workloads = this.createWorkloads();
    const tick = (): void => {
      this.reportProgress();
      progressTimer = clock.after(progressMs, tick);
    };
    let progressTimer = clock.after(progressMs, tick);
    try {
      for (const workload of workloads) workload.start();
      await pauseUnlessAborted(clock, this.options.durationMs, signal);
      const durationMs = this.nowMs();
      this.isLoading = false;
      for (const tally of [this.total, ...this.tallies.values()]) tally.endGap(durationMs);
      onLoadEnd();
      // The workloads finish side by side, so that all of them wait for the cluster at the same time.
      const finish = (workload: CheckedWorkload) => workload.stop().then(() => workload.finish(this.context.callers));
      return this.resultOf(await Promise.all(workloads.map(finish)), Math.round(durationMs));
    } finally {
      progressTimer.cancel();
    }
  }

  private createWorkloads(): readonly CheckedWorkload[] {
    const { context } = this;
    const { shards, runName, callers } = context;
    const { consistency: level, rate, bucket } = this.options;
    const clientRate = rate / callers.length;
    // A read at level `one` always says that it may be stale, so the checkers would otherwise ignore it.
    const chooseRead: ReadChooser = () => ({ op: 'get', level, ...(level === 'one' && { mustBeCurrent: true }) });
    return [
      new RotatingWorkload(new RegisterPlan(shards, shares.register * clientRate, chooseRead), context),
      new RotatingWorkload(new CounterPlan(shards, runName, shares.counter * clientRate, chooseRead), context),
      new RotatingWorkload(new SetPlan(shards, shares.set * clientRate), context),
      new TransferWorkload(context, bucket, shares.transfer * clientRate),
    ];
  }

  private nowMs(): number {
    return runTimestampMs(this.options.clock, this.startedMs);
  }

  private record(operation: RecordedOperation): void {
    const { client, workload, outcome, endMs } = operation;
    if ('code' in outcome) this.errors[outcome.code] = (this.errors[outcome.code] ?? 0) + 1;
    if (isAcknowledged(operation)) this.writingWorkloads.add(workload);
    for (const tally of [this.total, this.tallies.get(client) as Tally]) {
      tally.count(operation);
      if (this.isLoading && isAcknowledged(operation)) tally.endGap(endMs);
    }
  }

  private reportProgress(): void {
    const idleClients = [...this.tallies].filter(([, tally]) => tally.takeRecent().ok === 0).map(([name]) => name);
    this.options.onProgress({
      elapsedMs: this.nowMs(),
      ...this.total.takeRecent(),
      stalledClients: this.isLoading ? idleClients : [],
      violationCount: this.violationCount,
    });
  }

  private resultOf(reports: readonly WorkloadReport[], durationMs: number): ClusterCheckResult {
    const { violationCount, violations, total } = this;
    const isReadBack = reports.every(({ unanswered }) => unanswered.length === 0);
    const undecidedCount = reports.reduce((sum, { undecided }) => sum + undecided, 0);
    const idleWorkloads = reports
      .filter(({ workload, operationsJudged }) => !this.writingWorkloads.has(workload) || operationsJudged === 0)
      .map(({ workload }) => workload);
    const unchecked = [
      isReadBack
        ? ''
        : 'Some final reads or retries did not succeed. If a fault outlasted the load, heal it sooner or raise --wait.',
      idleWorkloads.length === 0 ? '' : `No write succeeded in these workloads: ${idleWorkloads.join(', ')}.`,
      undecidedCount === 0
        ? ''
        : `The search for an order gave up on ${pluralize(undecidedCount, 'key')}. Use fewer clients or a lower rate.`,
    ].filter((reason) => reason !== '');
    return {
      verdict: violationCount > 0 ? 'violated' : unchecked.length > 0 ? 'inconclusive' : 'passed',
      consistency: this.options.consistency,
      durationMs,
      operations: total.counts,
      errors: this.errors,
      longestWithoutWriteMs: total.longestWithoutWriteMs,
      clients: this.options.clients.map(({ name, server }) => {
        const { counts, longestWithoutWriteMs } = this.tallies.get(name) as Tally;
        return { name, server, ...counts, longestWithoutWriteMs };
      }),
      violationCount,
      violatedWorkloads: [...this.violatedWorkloads],
      violations,
      unchecked,
      isReadBack,
    };
  }
}
