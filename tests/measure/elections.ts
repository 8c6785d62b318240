/**
 * Goal: under full load no shard changes its leader. This detects heartbeats that queue behind bulk data, and an event
 * loop that blocks for too long. Method: once all leaders are on their preferred nodes, puts without a pause; every
 * leadership that begins from then on counts as a change, and so does every new term.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { isRingraftError } from '../../src/base/index.js';
import { formatCount } from '../../src/base/text/quantities.js';
import type { ViolationLog } from '../crash/violations.js';
import { termsOf } from './cluster/measured-cluster.js';
import { type LoggedLeadership, logDelayMs } from './cluster/node-logs.js';
import { ElectionsLoad, type MinuteStats } from './load/elections-load.js';
import {
  type MeasurementContext,
  type MeasurementProgram,
  type MeasurementResult,
  operationTimeoutMs,
  runProgram,
} from './runner/program.js';
import { roundTo } from './runner/statistics.js';

const progressIntervalMs = 5000;
const maxShownChanges = 20;

const optionSpecs = {
  minutes: { default: 10, min: 0.05, description: 'duration', allowsFraction: true },
  concurrency: { default: 256, min: 1, description: 'puts in flight' },
  shards: { default: 16, min: 1, description: 'number of shards' },
  value: { default: 256, min: 16, description: 'size of each value' },
};
type Options = { readonly [Name in keyof typeof optionSpecs]: number };

async function measure(context: MeasurementContext<Options>): Promise<MeasurementResult> {
  const { options, measuredCluster, violations, log } = context;
  const { logs } = measuredCluster;
  const client = await measuredCluster.startAll(operationTimeoutMs);
  const before = await measuredCluster.waitUntilSettled(client);
  await sleep(logDelayMs);
  const initialLeaderships = logs.leaderships.length;
  const endedBefore = logs.endedLeaderships.length;
  log(`leaders are at home after ${initialLeaderships} leaderships; ${options.minutes} minutes of puts begin`);

  const load = new ElectionsLoad(client, options.concurrency, options.value, violations);
  const [startedMs, startedWallMs] = [performance.now(), Date.now()];
  let reportedOperations = 0;
  const progressTimer = setInterval(() => {
    const rate = ((load.operations - reportedOperations) * 1000) / progressIntervalMs;
    reportedOperations = load.operations;
    const changes = logs.leaderships.length - initialLeaderships;
    const errors = Object.values(load.errorCodes).reduce((sum, count) => sum + count, 0);
    log(`${formatCount(load.operations)} puts (${formatCount(rate)}/s), ${errors} errors, ${changes} leader changes`);
  }, progressIntervalMs);
  try {
    await load.run(options.minutes * 60, measuredCluster.abortSignal);
  } finally {
    clearInterval(progressTimer);
  }
  const endedMs = performance.now();
  await sleep(logDelayMs);
  const changes = logs.leaderships.slice(initialLeaderships);
  const termChanges = await nullIfUnanswered(violations, async () => {
    const termsBefore = termsOf(before);
    return termsOf(await measuredCluster.survey(client)).filter((term, index) => term !== termsBefore[index]).length;
  });
  log(`reading ${formatCount(load.keyCount)} keys back`);
  const keysVerified = await nullIfUnanswered(violations, () => load.verify());
  const endedLeaderships = logs.endedLeaderships.length - endedBefore;
  for (const { shardId, node, term, atMs } of changes.slice(0, maxShownChanges)) {
    const seconds = ((atMs - startedWallMs) / 1000).toFixed(1);
    violations.add(`after ${seconds} s of load ${node} became leader of shard ${shardId} in term ${term}`);
  }
  if (changes.length > maxShownChanges) violations.add(`${changes.length} leader changes in all`);
  if (changes.length === 0 && endedLeaderships + (termChanges ?? 0) > 0) {
    violations.add(
      `${endedLeaderships} leaderships ended and ${termChanges ?? '?'} shards have another term, yet none began`,
    );
  }
  return buildResult(load, changes, {
    initialLeaderships,
    endedLeaderships,
    termChanges,
    keysVerified,
    startedMs,
    endedMs,
    startedWallMs,
  });
}

/** The figures of a long run are shown even if the requests after it get no response. */
async function nullIfUnanswered<T>(violations: ViolationLog, task: () => Promise<T>): Promise<T | null> {
  try {
    return await task();
  } catch (error) {
    if (!isRingraftError(error)) throw error;
    violations.add(`not verified: ${error.code}: ${error.message}`);
    return null;
  }
}

type RunSummary = {
  readonly initialLeaderships: number;
  readonly endedLeaderships: number;
  readonly termChanges: number | null;
  readonly keysVerified: number | null;
  readonly startedMs: number;
  readonly endedMs: number;
  readonly startedWallMs: number;
};

function buildResult(
  load: ElectionsLoad,
  changes: readonly LoggedLeadership[],
  summary: RunSummary,
): MeasurementResult {
  const { startedMs, endedMs, startedWallMs } = summary;
  const minutes = load.minutes.map((minute, index) => minuteStatsOf(minute, index, endedMs, changes, startedWallMs));
  const seconds = (endedMs - startedMs) / 1000;
  const perSecond = load.operations / seconds;
  const errors = Object.entries(load.errorCodes).map(([code, count]) => `${code} ${count}`);
  return {
    sections: [
      {
        title: 'Puts, minute by minute',
        columns: ['MINUTE', 'PUTS', 'PER SECOND', 'P50 ms', 'P99 ms', 'MAX ms', 'ERRORS', 'LEADER CHANGES'],
        rows: minutes.map((minute) => [
          minute.minute,
          formatCount(minute.operations),
          formatCount(minute.perSecond),
          minute.p50Ms.toFixed(1),
          minute.p99Ms.toFixed(1),
          minute.maxMs.toFixed(1),
          minute.errors,
          minute.leaderChanges,
        ]),
      },
      {
        title: `In all, ${(seconds / 60).toFixed(1)} minutes`,
        columns: ['', 'FIGURE', 'TARGET'],
        rows: [
          ['puts acknowledged', formatCount(load.operations), '-'],
          ['puts per second', formatCount(perSecond), '-'],
          ['errors', errors.join(' ') || '0', '0'],
          ['leaderships until the leaders were at home', summary.initialLeaderships, '-'],
          ['leaderships that began under load', changes.length, '0'],
          ['leaderships that ended under load', summary.endedLeaderships, '0'],
          ['shards whose term changed under load', summary.termChanges ?? 'not known', '0'],
          ['keys read back', summary.keysVerified ?? 'not all', '-'],
        ],
      },
    ],
    stats: {
      seconds: roundTo(seconds),
      operations: load.operations,
      perSecond: Math.round(perSecond),
      errors: load.errorCodes,
      leadershipsBefore: summary.initialLeaderships,
      leaderChanges: changes.length,
      leadershipsEnded: summary.endedLeaderships,
      termChanges: summary.termChanges,
      keysVerified: summary.keysVerified,
      perMinute: minutes,
      changes: changes.slice(0, maxShownChanges),
    },
  };
}

function minuteStatsOf(
  { startedMs, operations, errors, latencies }: MinuteStats,
  index: number,
  endedMs: number,
  changes: readonly LoggedLeadership[],
  startedWallMs: number,
) {
  const seconds = Math.min(60, (endedMs - startedMs) / 1000);
  const toMs = (us: number): number => (operations === 0 ? 0 : roundTo(us / 1000, 2));
  return {
    minute: index + 1,
    operations,
    perSecond: Math.round(operations / seconds),
    p50Ms: toMs(latencies.percentile(50)),
    p99Ms: toMs(latencies.percentile(99)),
    maxMs: toMs(latencies.percentile(100)),
    errors,
    leaderChanges: changes.filter(({ atMs }) => Math.floor((atMs - startedWallMs) / 60_000) === index).length,
  };
}

const program: MeasurementProgram<typeof optionSpecs> = {
  name: 'elections',
  summary: 'sustained full load of puts; no shard may change its leader',
  optionSpecs,
  clusterOptionsOf: ({ shards }) => ({ shards }),
  measure,
};
runProgram(program);
