/**
 * Goal: measure what a cluster serves while it is offered more than it can do, and what else the overload disturbs.
 * Method: three nodes with a small CPU quota each, so that one process can outrun them. A closed loop gives the capacity.
 * An open loop then offers multiples of it, each followed by half of it, while another client holds a lock.
 */
import { randomUUID } from 'node:crypto';
import { highest } from '../../../src/base/index.js';
import type { DirectClient } from '../../../src/client/direct/index.js';
import { connect } from '../../../src/client/sdk/index.js';
import { peakResidentBytes } from '../../support/real-cluster/process-stats.js';
import type { OptionValues } from '../benchmarks/shared/options.js';
import { formatErrors } from '../benchmarks/shared/statistics.js';
import { buildRootOf, kvdIn } from './cluster/builds.js';
import { CpuQuota, requireCpuController } from './cluster/cpu-quota.js';
import { connectLoad, leaderlessBucket, loadDoors, loadKinds, type OfferedLoad } from './load/offered-load.js';
import { orderedBucket } from './load/request-outcomes.js';
import {
  bucket,
  type MeasurementContext,
  type MeasurementResult,
  operationTimeoutMs,
  runProgram,
} from './runner/program.js';

const optionSpecs = {
  build: { text: 'this', description: 'this, 0.6, or the directory of a built checkout' },
  door: { text: 'plain', choices: loadDoors, description: 'plain requests, a JetStream client or a TypeScript client' },
  kind: { text: 'put', choices: loadKinds, description: 'the kind of request' },
  leaders: { text: 'packed', choices: ['packed', 'spread'], description: 'the placement of leaders' },
  factors: { defaults: [2, 5], min: 1, description: 'the multiples of the capacity that are offered' },
  steps: { default: 6, min: 1, description: 'the length of each overload, in steps of 5 s' },
  quota: { default: 0.15, min: 0.1, allowsFraction: true, description: "each node's share of a core" },
  'warm-up': {
    default: 10,
    min: 1,
    description: 'seconds of load without the quota, and of the measurement of capacity',
  },
};
type Options = OptionValues<typeof optionSpecs>;

const stepSeconds = 5;

/** The rate rises while V8 compiles within the quota. The capacity is the mean of two periods after that. */
async function measureCapacity(load: OfferedLoad, periodSeconds: number): Promise<number> {
  await load.runClosedLoop(periodSeconds);
  for (let previous = await load.runClosedLoop(periodSeconds); ;) {
    const rate = await load.runClosedLoop(periodSeconds);
    if (rate <= 1.1 * previous) return (previous + rate) / 2;
    previous = rate;
  }
}

async function runOverload(
  { measuredCluster, options }: MeasurementContext<Options>,
  admin: DirectClient,
  load: OfferedLoad,
  capacity: number,
  factor: number,
) {
  const { logs, nodeIds } = measuredCluster;
  const leadershipsBefore = logs.leaderships.length;
  const percentServed: number[] = [];
  let isReported = false;
  load.takeFailures();
  for (let step = 0; step < options.steps; step++) {
    percentServed.push(Math.round((100 * (await load.offer(factor * capacity, stepSeconds))) / capacity));
    for (const id of nodeIds)
      void admin.admin.nodeStatus(id).then(
        ({ counters }) => (isReported ||= counters.apiOverloaded === 1),
        () => {},
      );
  }
  await load.offer(capacity / 2, stepSeconds);
  const failures = load.takeFailures();
  await load.offer(capacity / 2, stepSeconds);
  return {
    factor,
    percentServed,
    failures,
    laterFailures: load.takeFailures(),
    isReported,
    newLeaders: logs.leaderships.length - leadershipsBefore,
    peakMegabytes: Math.round(highest(nodeIds.map((id) => peakResidentBytes(measuredCluster.pidOf(id)))) / 1e6),
  };
}

async function measure(context: MeasurementContext<Options>): Promise<MeasurementResult> {
  const { measuredCluster, options, log } = context;
  const { cluster, nodeIds } = measuredCluster;
  const controller = requireCpuController();
  const root = await buildRootOf(options.build);
  if (options.build !== 'this') cluster.kvd = kvdIn(root);
  const admin = await measuredCluster.startAll(operationTimeoutMs);
  await measuredCluster.waitUntilSettled(admin);
  const load = await connectLoad(root, cluster.nats.url, options.door, options.kind);
  const store = await connect(cluster.nats.url);
  // The first use of a feature makes V8 compile much of a node's code again, which takes seconds under the quota.
  const takeLock = () => store.bucket(bucket).lock(`lock-${randomUUID()}`, { ttl: '5s' });
  let lock = await takeLock();
  await load.runClosedLoop(options['warm-up']);
  const quotas = nodeIds.map((id) => new CpuQuota(controller, measuredCluster.pidOf(id), measuredCluster.abortSignal));
  for (const quota of quotas) quota.set(options.quota);
  const capacity = await measureCapacity(load, options['warm-up'] / 2);
  if (capacity === 0) throw new Error(`nothing was served: ${formatErrors(load.takeFailures())}`);
  const rows = [];
  for (const factor of options.factors) {
    log(`offering ${factor} times ${Math.round(capacity)} requests a second`);
    if (!lock.isHeld) lock = await takeLock();
    rows.push({ ...(await runOverload(context, admin, load, capacity, factor)), isLockHeld: lock.isHeld });
  }
  for (const quota of quotas) quota.remove();
  await Promise.all([load.close(), store.close()]);
  const yesOrNo = (isTrue: boolean): string => (isTrue ? 'yes' : 'no');
  const section = {
    title: `${options.door}, ${options.kind}, ${options.leaders}: a capacity of ${Math.round(capacity)} a second`,
    columns: [
      'OFFERED',
      '% SERVED IN EACH 5 S',
      'MEAN',
      'FAILED',
      'LATER',
      'REPORTED',
      'NEW LEADERS',
      'LOCK HELD',
      'MB',
    ],
    rows: rows.map((row) => [
      `${row.factor}x`,
      row.percentServed.join(' '),
      Math.round(row.percentServed.reduce((sum, percent) => sum + percent) / options.steps),
      formatErrors(row.failures),
      formatErrors(row.laterFailures),
      yesOrNo(row.isReported),
      row.newLeaders,
      yesOrNo(row.isLockHeld),
      row.peakMegabytes,
    ]),
  };
  return { sections: [section], stats: { capacity, rows } };
}

runProgram({
  name: 'overload',
  summary: 'offers a multiple of the capacity; LATER lists the failures from 5 s after the load has fallen',
  optionSpecs,
  clusterOptionsOf: ({ leaders }) => ({
    shards: 16,
    settings: {
      jetstreamDefault: true,
      management: { leaders },
      buckets: [
        { name: bucket, id: 1 },
        { name: orderedBucket, id: 2, ordered: true },
        { name: leaderlessBucket, id: 3, mode: 'leaderless' },
      ],
    },
  }),
  measure,
});
