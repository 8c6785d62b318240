/**
 * Goal: whatever happens to nodes, clients see one linearizable store, and nothing acknowledged is lost. Method: random
 * actions on real nodes (`churn-nodes.ts`), while several clients work on the same few keys with their history checked
 * (`churn-history.ts`), and write keys of their own that must all be there at the end.
 */
import { randomInt } from 'node:crypto';
import { seededRandom } from '../../../src/base/index.js';
import { formatCount } from '../../../src/base/text/quantities.js';
import type { DirectClient } from '../../../src/client/direct/index.js';
import { formatMs, formatSeconds } from '../benchmarks/shared/statistics.js';
import { ChurnNodes } from './cluster/churn-nodes.js';
import { loadsOf, loadsTable, setSettings, waitUntilPlaced } from './cluster/placement.js';
import { ChurnHistory } from './load/churn-history.js';
import { FailoverWriter, type WriteTotals } from './load/failover-writer.js';
import {
  type MeasurementContext,
  type MeasurementProgram,
  type MeasurementResult,
  runProgram,
} from './runner/program.js';

const progressIntervalMs = 10_000;
const timeoutMs = 10_000;
const downAfterMs = 5000;

const optionSpecs = {
  minutes: { default: 30, min: 0.1, description: 'duration', allowsFraction: true },
  seed: { default: 0, min: 0, description: 'seed of the node events; 0: random' },
  nodes: { default: 4, min: 3, description: 'initial number of nodes' },
  shards: { default: 16, min: 1, description: 'number of shards' },
  clients: { default: 4, min: 1, description: 'number of clients, each with its own connection' },
  workers: { default: 3, min: 1, description: 'workers per client on the shared keys' },
  'interval-ms': { default: 25, min: 1, description: 'interval between writes of a client to its own keys' },
};
type Options = { readonly [Name in keyof typeof optionSpecs]: number };

async function measure(context: MeasurementContext<Options>): Promise<MeasurementResult> {
  const { options, measuredCluster, violations, log } = context;
  const seed = options.seed === 0 ? randomInt(1, 2 ** 31) : options.seed;
  log(`seed ${seed}`);
  const client = await measuredCluster.startAll(timeoutMs);
  await measuredCluster.waitUntilSettled(client);
  await setSettings(client, { downAfterMs });

  const history = new ChurnHistory(seededRandom(seed + 1), timeoutMs, violations);
  const writes: WriteTotals = { acknowledged: 0, unknown: 0, failed: 0, codes: {} };
  const writers: FailoverWriter[] = [];
  for (let index = 0; index < options.clients; index++) {
    const workerClient: DirectClient = await measuredCluster.cluster.client(timeoutMs);
    history.start(workerClient, options.workers);
    const writer = new FailoverWriter(workerClient, `unique/${index}/`, writes, violations);
    writer.start(options['interval-ms'], timeoutMs);
    writers.push(writer);
  }
  const nodes = new ChurnNodes(measuredCluster, client, seededRandom(seed), violations, log);
  const progressTimer = setInterval(() => {
    const { ok, refused, failed, unknown } = history.totals;
    log(
      `${formatCount(ok + refused)} operations, ${failed} failed, ${unknown} unknown; ` +
        `${history.checked.histories} histories checked; ${formatCount(writes.acknowledged)} keys written, ` +
        `${writes.failed} failed, ${writes.unknown} unknown`,
    );
  }, progressIntervalMs);
  const startedMs = performance.now();
  try {
    await nodes.run(startedMs + options.minutes * 60_000);
    log('everybody comes back');
    await nodes.settle();
  } finally {
    clearInterval(progressTimer);
  }
  const settleStartMs = performance.now();
  await waitUntilPlaced(measuredCluster, client, () => true, log);
  await measuredCluster.waitForPreferredLeaders(client);
  const settledMs = performance.now() - settleStartMs;
  log(`all in place ${formatSeconds(settledMs)} after the last one was started`);
  await history.stop();
  for (const writer of writers) await writer.stop();
  const finalSurvey = await measuredCluster.waitUntilSettled(client);
  const loads = loadsOf(finalSurvey, violations);
  log('reading every key back');
  for (const writer of writers) await writer.verify();
  const { totals, checked, codes, longestMs } = history;
  const written = writers.reduce((sum, { writeCount: count }) => sum + count, 0);
  const formatCodes = (counts: Readonly<Record<string, number>>): string =>
    Object.entries(counts)
      .map(([code, count]) => `${code} ${count}`)
      .join(' ') || '-';
  return {
    sections: [
      {
        title: `${options.minutes} minutes, seed ${seed}: what was done to the nodes`,
        columns: ['', 'TIMES'],
        rows: [...Object.entries(nodes.actionCounts), ['orders that came too late', nodes.refusedCommands]],
      },
      {
        title: 'What clients saw',
        columns: ['', 'SHARED KEYS', 'KEYS OF THEIR OWN'],
        rows: [
          ['operations', totals.ok + totals.refused + totals.failed + totals.unknown, written],
          ['done', totals.ok, writes.acknowledged],
          ['refused by their condition', totals.refused, '-'],
          ['failed, certainly not done', totals.failed, writes.failed],
          ['unknown', totals.unknown, writes.unknown],
          ['errors by code', formatCodes(codes), formatCodes(writes.codes)],
          ['longest', formatMs(longestMs), '-'],
        ],
      },
      {
        title: 'Checked',
        columns: ['', 'FIGURE'],
        rows: [
          ['histories', checked.histories],
          ['operations in them', checked.operations],
          ['histories that could not be decided', checked.undecided],
          ['keys read back', written],
          ['all in place after the last start', formatSeconds(settledMs)],
        ],
      },
      loadsTable(loads),
    ],
    stats: {
      seed,
      deeds: nodes.actionCounts,
      ordersRefused: nodes.refusedCommands,
      history: { ...totals, codes, longestMs: Math.round(longestMs), checked },
      unique: { ...writes, written },
      settledMs: Math.round(settledMs),
      loads,
    },
  };
}

const program: MeasurementProgram<typeof optionSpecs> = {
  name: 'churn',
  summary: 'nodes join, leave, crash and restart at random; clients must see one linearizable store',
  optionSpecs,
  clusterOptionsOf: ({ nodes, shards }) => ({ nodes, shards }),
  measure,
};
runProgram(program);
