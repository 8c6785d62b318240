/**
 * Goal: measure how fast many keys load, how much memory the nodes need for them, and how soon a stopped or killed node
 * is back. Method: load, then one restart after another, each lagging by the writes made meanwhile. At the end every
 * key is read and compared.
 */
import { formatBytes, formatCount } from '../../src/base/text/index.js';
import type { ClusterSurvey } from './cluster/measured-cluster.js';
import {
  type FullRestartTiming,
  type RestartTiming,
  residentBytesOf,
  restartAll,
  restartOne,
} from './cluster/restart-timing.js';
import { VersionedDataSet } from './load/data-set.js';
import { shardTagsOf } from './load/keys.js';
import {
  type MeasurementContext,
  type MeasurementProgram,
  type MeasurementResult,
  operationTimeoutMs,
  type ReportSection,
  runProgram,
  withProgress,
} from './runner/program.js';
import { formatSeconds, roundTo } from './runner/statistics.js';

const targets = { servingMs: 5_000, allLedMs: 5_000, residentBytes: 250 * 1024 * 1024 } as const;

const optionSpecs = {
  keys: { default: 1_000_000, min: 1, description: 'number of keys to load' },
  value: { default: 256, min: 24, description: 'size of each value' },
  shards: { default: 16, min: 1, description: 'number of shards' },
  behind: { default: 10_000, min: 0, description: 'keys overwritten while a node is down' },
};
type Options = { readonly [Name in keyof typeof optionSpecs]: number };

type LoadResult = { readonly seconds: number; readonly after: ClusterSurvey; readonly settled: ClusterSurvey };
type VerifyResult = { readonly seconds: number };

async function measure(context: MeasurementContext<Options>): Promise<MeasurementResult> {
  const { options, measuredCluster, violations, log } = context;
  const client = await measuredCluster.startAll(operationTimeoutMs);
  const { map } = await measuredCluster.waitUntilSettled(client);
  const tags = await shardTagsOf(map);
  const data = new VersionedDataSet(options.keys, options.value);

  const loadSeconds = await withProgress('loading', options.keys, (onDone) =>
    data.write(client, 0, options.keys, onDone),
  );
  const after = await measuredCluster.survey(client);
  const loadResult: LoadResult = {
    seconds: loadSeconds,
    after,
    settled: await measuredCluster.waitUntilSettled(client),
  };

  const behind = Math.min(options.behind, options.keys);
  const writeWhileDown = (): Promise<void> => data.write(client, 0, behind, () => {});
  const restarts: RestartTiming[] = [];
  for (const how of ['SIGTERM', 'SIGKILL'] as const) {
    for (const node of measuredCluster.nodeIds) {
      const restart = await restartOne(context, client, how, node, tags, writeWhileDown);
      restarts.push(restart);
      log(
        `${how} ${node}: serving after ${formatSeconds(restart.servingMs)}, caught up after ${formatSeconds(restart.caughtUpMs)}`,
      );
    }
  }
  log('SIGKILL of all nodes at once');
  const fullRestart = await restartAll(context, client, tags);
  log(`every shard has a leader after ${formatSeconds(fullRestart.ledMs)}`);
  const verifySeconds = await withProgress('checking', options.keys, (onDone) =>
    data.verify(client, violations, onDone),
  );
  return buildResult(options, loadResult, restarts, fullRestart, { seconds: verifySeconds });
}

function buildResult(
  { keys, value, behind }: Options,
  loadResult: LoadResult,
  restarts: readonly RestartTiming[],
  fullRestart: FullRestartTiming,
  verifyResult: VerifyResult,
): MeasurementResult {
  const nodes = loadResult.after.statuses.map(({ nodeId }) => nodeId);
  const memory = nodes.map((node) => ({
    node,
    afterLoadBytes: residentBytesOf(loadResult.after, node),
    settledBytes: residentBytesOf(loadResult.settled, node),
  }));
  const sections: ReportSection[] = [
    {
      title: `${formatCount(keys)} keys with values of ${value} bytes`,
      columns: ['', 'FIGURE', 'TARGET'],
      rows: [
        ['loaded', `${formatCount(keys / loadResult.seconds)} keys/s in ${loadResult.seconds.toFixed(1)} s`, '-'],
        ...memory.map(({ node, afterLoadBytes }) => [
          `resident memory of ${node} after it`,
          formatBytes(afterLoadBytes),
          formatBytes(targets.residentBytes),
        ]),
        [
          'read back, all compared',
          `${formatCount(keys / verifyResult.seconds)} keys/s in ${verifyResult.seconds.toFixed(1)} s`,
          '-',
        ],
      ],
    },
    {
      title: `One node away while ${formatCount(Math.min(behind, keys))} keys are overwritten; times since its start`,
      columns: [
        'HOW',
        'NODE',
        'STOPPING',
        'SERVING',
        'TARGET',
        'FIRST ANSWER',
        'CAUGHT UP',
        'LEADS ITS OWN',
        'RESIDENT',
      ],
      rows: restarts.map((timing) => [
        timing.how,
        timing.node,
        formatSeconds(timing.stopMs),
        formatSeconds(timing.servingMs),
        formatSeconds(targets.servingMs),
        formatSeconds(timing.firstAnswerMs),
        formatSeconds(timing.caughtUpMs),
        formatSeconds(timing.settledMs),
        formatBytes(timing.residentBytes),
      ]),
    },
    {
      title: 'All nodes at once after SIGKILL; times since their start',
      columns: ['', 'TIME', 'TARGET'],
      rows: [
        ['all are serving', formatSeconds(fullRestart.servingMs), formatSeconds(targets.servingMs)],
        ['first linearizable read', formatSeconds(fullRestart.firstReadMs), '-'],
        ['every shard has a leader', formatSeconds(fullRestart.ledMs), formatSeconds(targets.allLedMs)],
        [
          'every shard has answered a linearizable read',
          formatSeconds(fullRestart.allReadMs),
          formatSeconds(targets.allLedMs),
        ],
        ['leaders at home, replicas level', formatSeconds(fullRestart.settledMs), '-'],
      ],
    },
  ];
  const stats = {
    targets,
    load: { seconds: roundTo(loadResult.seconds, 2), keysPerSecond: Math.round(keys / loadResult.seconds) },
    memory,
    restarts: restarts.map(roundTimes),
    restartOfAll: roundTimes(fullRestart),
    verify: { seconds: roundTo(verifyResult.seconds, 2), keysPerSecond: Math.round(keys / verifyResult.seconds) },
  };
  return { sections, stats };
}

const roundTimes = (times: object): object =>
  Object.fromEntries(
    Object.entries(times).map(([name, value]) => [name, typeof value === 'number' ? Math.round(value) : value]),
  );

const program: MeasurementProgram<typeof optionSpecs> = {
  name: 'restart',
  summary: 'loads many keys; how long nodes take to restart with them',
  optionSpecs,
  clusterOptionsOf: ({ shards }) => ({ shards }),
  measure,
};
runProgram(program);
