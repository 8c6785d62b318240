/**
 * Goal: measure how long a shard accepts no writes when its leader's node is killed. Method: a writer on every shard
 * that the node leads, SIGKILL, and per shard the time from the kill to the first response to a write started after it.
 * Then the node is restarted, the cluster settles, and the next node is killed.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { systemShardId } from '../../../src/base/index.js';
import type { DirectClient } from '../../../src/client/direct/index.js';
import {
  formatMs,
  formatSeconds,
  type PercentileSummary,
  roundTo,
  summaryOf,
} from '../benchmarks/shared/statistics.js';
import { type ClusterSurvey, NotYet, preferredLeaderOf, termsOf } from './cluster/measured-cluster.js';
import { logDelayMs, type NodeLogs } from './cluster/node-logs.js';
import { FailoverWriter, type WriteTotals } from './load/failover-writer.js';
import { shardTagsOf } from './load/keys.js';
import {
  type MeasurementContext,
  type MeasurementProgram,
  type MeasurementResult,
  operationTimeoutMs,
  type ReportSection,
  runProgram,
} from './runner/program.js';

/** A killed leader should be replaced within this time. */
const targetMs = 300;
const steadyMs = 500;
const afterFirstMs = 200;
const maxSlowestShown = 3;

const optionSpecs = {
  kills: { default: 50, min: 1, description: 'number of kills' },
  shards: { default: 16, min: 1, description: 'number of shards' },
  'interval-ms': { default: 5, min: 1, description: 'interval between the starts of writes to a shard' },
};
type Options = { readonly [Name in keyof typeof optionSpecs]: number };

type ShardFailover = {
  readonly kill: number;
  readonly killed: string;
  readonly shardId: number;
  /** The time from the kill to the first response. */
  readonly tookMs: number;
  /** The time from the kill to the start of the write that was acknowledged first. */
  readonly begunAfterMs: number;
  readonly leader: string;
  /**
   * The time from the kill to the first `became leader` on another node, in the whole milliseconds of the nodes' logs.
   */
  readonly ledAfterMs: number;
  /** The number of terms that the election took; 1 if the first candidate won. */
  readonly terms: number;
  readonly leaderships: number;
  /** Beginnings and ends of leaderships since the kill: `n2 leads 250 ms (term 7)`. */
  readonly course: readonly string[];
};

class FailoverRun {
  readonly shards: ShardFailover[] = [];
  /** The times from the restart of the killed node until it serves, and until the cluster has settled. */
  readonly servedMs: number[] = [];
  readonly settledMs: number[] = [];
  /** The slowest write of every writer and kill. */
  readonly slowestWritesMs: number[] = [];
  readonly totals: WriteTotals = { acknowledged: 0, unknown: 0, failed: 0, codes: {} };
  private readonly writers = new Map<number, FailoverWriter>();

  constructor(
    private readonly context: MeasurementContext<Options>,
    private readonly client: DirectClient,
    private readonly tags: readonly string[],
  ) {}

  private writerOf(shardIndex: number): FailoverWriter {
    const { violations } = this.context;
    const writer =
      this.writers.get(shardIndex) ??
      new FailoverWriter(this.client, this.tags[shardIndex] as string, this.totals, violations);
    this.writers.set(shardIndex, writer);
    return writer;
  }

  /** Kills one node of the settled cluster. Returns the survey after it has settled again. */
  async kill(number: number, victim: string, before: ClusterSurvey): Promise<ClusterSurvey> {
    const { measuredCluster, log, options } = this.context;
    const { logs } = measuredCluster;
    const ledShardIndexes = before.map.shards.flatMap((_, shardIndex) =>
      preferredLeaderOf(before.map, shardIndex) === victim ? [shardIndex] : [],
    );
    const writers = ledShardIndexes.map((shardIndex) => this.writerOf(shardIndex));
    for (const writer of writers) writer.start(options['interval-ms'], operationTimeoutMs);
    try {
      await sleep(logDelayMs);
      const leadershipCount = logs.leaderships.length;
      await sleep(steadyMs);
      // The system shard is neither measured nor waited for, and may still be returning to the restarted node.
      const change = logs.leaderships.slice(leadershipCount).find(({ shardId }) => shardId !== systemShardId);
      if (change !== undefined)
        this.context.violations.add(`before kill ${number} a shard changed its leader: ${JSON.stringify(change)}`);
      const [killedMs, wallMs] = [performance.now(), Date.now()];
      measuredCluster.kill(victim);
      for (const writer of writers) writer.arm(killedMs);
      const pollFirstWrites = async (): Promise<void> => {
        const waitingWriters = writers.filter(({ firstWrite }) => firstWrite === undefined);
        if (waitingWriters.length > 0)
          throw new NotYet(`${waitingWriters.length} of ${writers.length} shards take no writes`);
      };
      await measuredCluster.waitUntil(`all shards of ${victim} take writes again`, pollFirstWrites, 20);
      await sleep(afterFirstMs);
      const terms = termsOf(before);
      const newLeaderships = logs.leaderships
        .slice(leadershipCount)
        .filter(({ node, atMs }) => node !== victim && atMs >= wallMs);
      ledShardIndexes.forEach((shardIndex, index) => {
        const firstWrite = writers[index]?.firstWrite;
        const shardId = before.map.shards[shardIndex]?.id ?? 0;
        const shardLeaderships = newLeaderships
          .filter((leadership) => leadership.shardId === shardId)
          .sort((a, b) => a.atMs - b.atMs);
        if (firstWrite === undefined) return;
        this.shards.push({
          kill: number,
          killed: victim,
          shardId,
          tookMs: firstWrite.acknowledgedMs - killedMs,
          begunAfterMs: firstWrite.startedMs - killedMs,
          leader: shardLeaderships[0]?.node ?? '?',
          ledAfterMs: (shardLeaderships[0]?.atMs ?? Number.NaN) - wallMs,
          terms: (shardLeaderships[0]?.term ?? Number.NaN) - (terms[shardIndex] ?? 0),
          leaderships: shardLeaderships.length,
          course: leadershipTimeline(logs, shardId, wallMs),
        });
      });
    } finally {
      await Promise.all(writers.map((writer) => writer.stop()));
    }
    this.slowestWritesMs.push(...writers.map(({ slowestMs }) => slowestMs));
    await measuredCluster.waitForExit(victim);
    const { startedMs, servingMs } = measuredCluster.start(victim);
    const after = await measuredCluster.waitUntilSettled(this.client);
    const servedMs = (await servingMs) - startedMs;
    this.servedMs.push(servedMs);
    this.settledMs.push(performance.now() - startedMs);
    const failoverTimesMs = this.shards.filter(({ kill }) => kill === number).map(({ tookMs }) => tookMs);
    const { p50, max } = summaryOf(failoverTimesMs);
    log(
      `kill ${number} of ${options.kills}: ${victim}, ${failoverTimesMs.length} shards, half after ${formatMs(p50)}, all after ${formatMs(max)}; ` +
        `it serves ${formatSeconds(servedMs)} after its start, all settled after ${formatSeconds(performance.now() - startedMs)}`,
    );
    return after;
  }

  /** Reads every write back, and returns their number. */
  async verify(): Promise<number> {
    let writeCount = 0;
    for (const writer of this.writers.values()) {
      await writer.verify();
      writeCount += writer.writeCount;
    }
    return writeCount;
  }
}

async function measure(context: MeasurementContext<Options>): Promise<MeasurementResult> {
  const { options, measuredCluster, log } = context;
  const client = await measuredCluster.startAll(operationTimeoutMs);
  let survey = await measuredCluster.waitUntilSettled(client);
  log('every shard has its leader at home');
  const failovers = new FailoverRun(context, client, await shardTagsOf(survey.map));
  for (let kill = 1; kill <= options.kills; kill++) {
    const victims = measuredCluster.nodeIds.filter((id) =>
      survey.map.shards.some((_, shardIndex) => preferredLeaderOf(survey.map, shardIndex) === id),
    );
    survey = await failovers.kill(kill, victims[(kill - 1) % victims.length] as string, survey);
  }
  log('reading every write back');
  const writeCount = await failovers.verify();
  return buildResult(failovers, writeCount);
}

function leadershipTimeline(logs: NodeLogs, shardId: number, sinceMs: number): string[] {
  const begun = logs.leaderships.map((leadership) => ({ ...leadership, verb: 'leads' }));
  const ended = logs.endedLeaderships.map((leadership) => ({ ...leadership, verb: 'gives up' }));
  return [...begun, ...ended]
    .filter((leadership) => leadership.shardId === shardId && leadership.atMs >= sinceMs)
    .sort((a, b) => a.atMs - b.atMs)
    .map(({ node, verb, term, atMs }) => `${node} ${verb} ${atMs - sinceMs} ms (term ${term})`);
}

const rowOf = (
  name: string | number,
  { count, p50, p99, max }: PercentileSummary,
  target = formatMs(targetMs),
): (string | number)[] => [name, count, formatMs(p50), formatMs(p99), formatMs(max), target];

function buildResult(
  { shards, totals, servedMs, settledMs, slowestWritesMs }: FailoverRun,
  writeCount: number,
): MeasurementResult {
  const kills = [...new Set(shards.map(({ kill }) => kill))];
  const perKill = summaryOf(
    kills.map((kill) => Math.max(...shards.filter((failover) => failover.kill === kill).map(({ tookMs }) => tookMs))),
  );
  const perShard = summaryOf(shards.map(({ tookMs }) => tookMs));
  const elections = summaryOf(shards.map(({ ledAfterMs }) => ledAfterMs).filter((ms) => !Number.isNaN(ms)));
  const leaderToResponse = summaryOf(
    shards.map(({ tookMs, ledAfterMs }) => tookMs - ledAfterMs).filter((ms) => !Number.isNaN(ms)),
  );
  const byTerms = [...new Set(shards.map(({ terms }) => terms))]
    .sort((a, b) => a - b)
    .map((terms) => {
      return [
        terms,
        summaryOf(shards.filter((failover) => failover.terms === terms).map(({ tookMs }) => tookMs)),
      ] as const;
    });
  const slowestWrites = summaryOf(slowestWritesMs);
  const slowest = [...shards].sort((a, b) => b.tookMs - a.tookMs).slice(0, maxSlowestShown);
  const contested = shards.filter(({ terms, leaderships }) => terms > 1 || leaderships > 1).length;
  const codes = Object.entries(totals.codes).map(([code, count]) => `${code} ${count}`);
  const sections: ReportSection[] = [
    {
      title: 'SIGKILL of a leader to the first answer to a write begun after it',
      columns: ['', 'COUNT', 'P50', 'P99', 'MAX', 'TARGET'],
      rows: [
        rowOf('per shard', perShard),
        rowOf('per kill, its slowest shard', perKill),
        rowOf('of that: until another node leads', elections),
        rowOf('of that: from the new leader to the answer', leaderToResponse, ''),
        rowOf('longest a write of a shard took', slowestWrites, ''),
      ],
    },
    {
      title: 'By the terms it took: 1 where the first candidate won',
      columns: ['TERMS', 'COUNT', 'P50', 'P99', 'MAX', 'TARGET'],
      rows: byTerms.map(([terms, failoverTimesMs]) => rowOf(terms, failoverTimesMs)),
    },
    {
      title: 'The slowest, times since the kill',
      columns: ['KILL', 'NODE', 'SHARD', 'NEW LEADER', 'LEADS AFTER', 'WRITE BEGUN', 'ANSWERED', 'TERMS', 'COURSE'],
      rows: slowest.map((failover) => [
        failover.kill,
        failover.killed,
        failover.shardId,
        failover.leader,
        formatMs(failover.ledAfterMs),
        formatMs(failover.begunAfterMs),
        formatMs(failover.tookMs),
        failover.terms,
        failover.course.join(', '),
      ]),
    },
    {
      title: 'Checked',
      columns: ['', 'COUNT'],
      rows: [
        ['writes acknowledged, all read back', totals.acknowledged],
        ['writes of unknown outcome', totals.unknown],
        ['writes refused, none took effect', totals.failed],
        ['errors by code', codes.join(' ') || 0],
        ['failovers with more than one candidacy or leader', contested],
        ['start to serving, p50', formatMs(summaryOf(servedMs).p50)],
        ['start to settled, p50', formatMs(summaryOf(settledMs).p50)],
      ],
    },
  ];
  const roundedSummary = ({ count, p50, p99, max }: PercentileSummary) => ({
    count,
    p50: roundTo(p50),
    p99: roundTo(p99),
    max: roundTo(max),
  });
  const stats = {
    targetMs,
    perShardMs: roundedSummary(perShard),
    perKillMs: roundedSummary(perKill),
    untilLedMs: roundedSummary(elections),
    ledToAnswerMs: roundedSummary(leaderToResponse),
    byTerms: byTerms.map(([terms, failoverTimesMs]) => ({ terms, ...roundedSummary(failoverTimesMs) })),
    slowestWriteMs: roundedSummary(slowestWrites),
    slowest,
    contested,
    writes: { ...totals, begun: writeCount },
    failovers: shards.map((failover) => ({
      ...failover,
      tookMs: roundTo(failover.tookMs),
      begunAfterMs: roundTo(failover.begunAfterMs),
    })),
    startToServingMs: servedMs.map((ms) => Math.round(ms)),
    startToSettledMs: settledMs.map((ms) => Math.round(ms)),
  };
  return { sections, stats };
}

const program: MeasurementProgram<typeof optionSpecs> = {
  name: 'failover',
  summary: 'kills leaders under load; the time until their shards accept writes again',
  optionSpecs,
  clusterOptionsOf: ({ shards }) => ({ shards }),
  measure,
};
runProgram(program);
