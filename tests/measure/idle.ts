/**
 * Goal: measure what an idle cluster costs, and check that nothing happens in it. Method: wait until all leaders are on
 * their preferred nodes and all Raft groups are quiescent, then leave the cluster alone and compare before with after.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { RingraftClient } from '../../src/client/core/index.js';
import type { NodeStatus } from '../../src/protocol/wire/index.js';
import { cpuSeconds } from '../support/real-cluster/process-stats.js';
import { type ClusterSurvey, NotYet, termsOf } from './cluster/measured-cluster.js';
import { requireCpuTime } from './runner/options.js';
import {
  bucket,
  type MeasurementContext,
  type MeasurementProgram,
  type MeasurementResult,
  operationTimeoutMs,
  runProgram,
} from './runner/program.js';
import { roundTo } from './runner/statistics.js';

const targetPercent = 3;
const quietTimeoutMs = 60_000;
const quietIntervalMs = 2000;

const optionSpecs = {
  shards: { default: 512, min: 1, description: 'number of shards' },
  seconds: { default: 60, min: 1, description: 'how long the cluster is idle' },
};
type Options = { readonly [Name in keyof typeof optionSpecs]: number };

const counterOf = ({ counters }: NodeStatus, name: string): number => counters[name] ?? 0;

const raftMessagesSentOf = ({ statuses }: ClusterSurvey): number =>
  statuses.reduce((sum, status) => sum + counterOf(status, 'raftMessagesSent'), 0);

/** Whether the groups became quiescent: no group sent a message between two polls. */
async function waitUntilQuiet(
  { measuredCluster }: MeasurementContext<Options>,
  client: RingraftClient,
): Promise<boolean> {
  const deadlineMs = performance.now() + quietTimeoutMs;
  let previousCount = Number.NaN;
  const poll = async (): Promise<boolean> => {
    const sentCount = raftMessagesSentOf(await measuredCluster.survey(client));
    const isQuiet = sentCount === previousCount;
    previousCount = sentCount;
    if (!isQuiet && performance.now() < deadlineMs) throw new NotYet('groups send messages');
    return isQuiet;
  };
  return measuredCluster.waitUntil('groups are quiet', poll, quietIntervalMs);
}

async function measure(context: MeasurementContext<Options>): Promise<MeasurementResult> {
  requireCpuTime();
  const { options, measuredCluster, violations, log } = context;
  const client = await measuredCluster.startAll(operationTimeoutMs);
  log('nodes answer; waiting for the leaders to be at home');
  await measuredCluster.waitUntilSettled(client, 1000);
  const settledMs = performance.now();
  log('leaders are at home; waiting for the groups to go quiet');
  const isQuiet = await waitUntilQuiet(context, client);
  const quietAfterSeconds = (performance.now() - settledMs) / 1000;
  log(
    `${isQuiet ? 'quiet' : 'NOT QUIET'} after ${quietAfterSeconds.toFixed(0)} s; ${options.seconds} s of nothing begin`,
  );

  const before = await measuredCluster.survey(client);
  const countsBefore = {
    leaderships: measuredCluster.logs.leaderships.length,
    lost: measuredCluster.logs.endedLeaderships.length,
  };
  const pids = [...measuredCluster.nodeIds.map((id) => [id, measuredCluster.pidOf(id)] as const)];
  const processes = [...pids, ['nats-server', measuredCluster.cluster.nats.pid] as const];
  const cpuTimes = (): number[] => processes.map(([, pid]) => cpuSeconds(pid));
  const [cpuBefore, startedMs] = [cpuTimes(), performance.now()];
  await sleep(options.seconds * 1000);
  const [cpuAfter, endedMs] = [cpuTimes(), performance.now()];
  const after = await measuredCluster.survey(client);

  const seconds = (endedMs - startedMs) / 1000;
  const leaderChanges = measuredCluster.logs.leaderships.length - countsBefore.leaderships;
  const leadersLost = measuredCluster.logs.endedLeaderships.length - countsBefore.lost;
  const termsBefore = termsOf(before);
  const termChanges = termsOf(after).filter((term, index) => term !== termsBefore[index]).length;
  if (leaderChanges + leadersLost > 0) {
    const newLeaderships = measuredCluster.logs.leaderships.slice(countsBefore.leaderships);
    violations.add(
      `${leaderChanges} leaderships began and ${leadersLost} ended: ${JSON.stringify(newLeaderships.slice(0, 5))}`,
    );
  }
  if (termChanges > 0) violations.add(`${termChanges} shards changed their term`);
  await checkAlive(context, client);

  const perNode = processes.map(([name], index) => {
    const [firstStatus, lastStatus] = [before.statuses[index], after.statuses[index]];
    const rate = (counter: string): number | undefined =>
      firstStatus && lastStatus
        ? roundTo((counterOf(lastStatus, counter) - counterOf(firstStatus, counter)) / seconds)
        : undefined;
    return {
      name,
      cpuPercent: roundTo((100 * ((cpuAfter[index] ?? 0) - (cpuBefore[index] ?? 0))) / seconds, 2),
      envelopesPerSecond: rate('envelopesSent'),
      raftMessagesPerSecond: rate('raftMessagesSent'),
      turnsPerSecond: rate('turns'),
      residentMegabytes: lastStatus === undefined ? undefined : Math.round(lastStatus.memory.residentBytes / 1e6),
    };
  });
  const rows = perNode.map((usage) => [
    usage.name,
    `${usage.cpuPercent.toFixed(2)} %`,
    usage.name === 'nats-server' ? '-' : `${targetPercent} %`,
    usage.envelopesPerSecond ?? '-',
    usage.raftMessagesPerSecond ?? '-',
    usage.turnsPerSecond ?? '-',
    usage.residentMegabytes ?? '-',
  ]);
  return {
    sections: [
      {
        title: `${options.shards} shards left alone for ${seconds.toFixed(0)} s; CPU of one core`,
        columns: ['', 'CPU', 'TARGET', 'ENVELOPES/s', 'GROUP MESSAGES/s', 'TURNS/s', 'RESIDENT MB'],
        rows,
      },
      {
        title: 'Checked',
        columns: ['', 'COUNT', 'TARGET'],
        rows: [
          ['leaderships that began', leaderChanges, 0],
          ['leaderships that ended', leadersLost, 0],
          ['shards whose term changed', termChanges, 0],
          ['quiet before it began', isQuiet ? 'yes' : 'no', 'yes'],
        ],
      },
    ],
    stats: {
      seconds: roundTo(seconds),
      targetCpuPercent: targetPercent,
      processes: perNode,
      leaderChanges,
      leadersLost,
      termChanges,
      isQuiet,
      quietAfterSeconds: roundTo(quietAfterSeconds),
    },
  };
}

/** Checks that the quiescent cluster still serves a write and a linearizable read. */
async function checkAlive({ violations }: MeasurementContext<Options>, client: RingraftClient): Promise<void> {
  await client.put(bucket, 'after', 'idle');
  const result = await client.get(bucket, 'after');
  if (result?.value.toString() !== 'idle') violations.add('a write after the quiet time is not read back');
}

const program: MeasurementProgram<typeof optionSpecs> = {
  name: 'idle',
  summary: 'the resource use of an idle cluster',
  optionSpecs,
  clusterOptionsOf: ({ shards }) => ({ shards }),
  measure,
};
runProgram(program);
