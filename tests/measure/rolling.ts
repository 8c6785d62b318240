/**
 * Goal: no client request fails during a rolling restart. Method: a steady load; each node gets SIGTERM and is
 * restarted, and the next one follows once all leaders are on their preferred nodes and every node reports that it is
 * healthy.
 */
import { formatCount } from '../../src/base/text/quantities.js';
import { NotYet } from './cluster/measured-cluster.js';
import { viewOf } from './cluster/placement.js';
import { finishLoad, loadSpecs, startUnderLoad } from './load/under-load.js';
import {
  type MeasurementContext,
  type MeasurementProgram,
  type MeasurementResult,
  runProgram,
} from './runner/program.js';
import { formatMs, formatSeconds } from './runner/statistics.js';

const pollIntervalMs = 100;

const optionSpecs = {
  ...loadSpecs,
  nodes: { default: 3, min: 3, description: 'number of nodes, each of which is restarted' },
  shards: { default: 16, min: 1, description: 'number of shards' },
  rounds: { default: 1, min: 1, description: 'restarts per node' },
};
type Options = { readonly [Name in keyof typeof optionSpecs]: number };

type NodeRestart = {
  readonly node: string;
  readonly stopMs: number;
  readonly servingMs: number;
  readonly wellMs: number;
};

async function measure(context: MeasurementContext<Options>): Promise<MeasurementResult> {
  const { options, measuredCluster, log } = context;
  const loadedCluster = await startUnderLoad(context);
  const { client, load } = loadedCluster;
  const turns: NodeRestart[] = [];
  const pollAllAlive = async (): Promise<void> => {
    const { nodes } = await viewOf(client);
    const notAlive = nodes.filter(({ liveness }) => liveness !== 'alive').map(({ id }) => id);
    if (notAlive.length > 0) throw new NotYet(`not alive: ${notAlive.join(', ')}`);
  };
  for (let round = 0; round < options.rounds; round++) {
    for (const node of measuredCluster.nodeIds) {
      const phase = load.begin(`restart ${node}`);
      const stopMs = await measuredCluster.stopCleanly(node);
      const { startedMs, servingMs } = measuredCluster.start(node);
      const servedMs = (await servingMs) - startedMs;
      await measuredCluster.waitUntil('every node is alive', pollAllAlive, pollIntervalMs);
      await measuredCluster.waitForPreferredLeaders(client, pollIntervalMs);
      const wellMs = performance.now() - startedMs;
      turns.push({ node, stopMs, servingMs: servedMs, wellMs });
      log(
        `${node}: all well ${formatSeconds(wellMs)} after its start; ${load.takeRecentSummary()}, ${phase.failed} failed`,
      );
    }
  }
  await finishLoad(context, loadedCluster);
  const worstMs = Math.max(...load.phases.map(({ stats }) => stats.maxMs));
  return {
    sections: [
      load.table,
      {
        title: 'Restarts with SIGTERM, one node after another',
        columns: ['NODE', 'STOPPING', 'START TO SERVING', 'START TO ALL WELL'],
        rows: turns.map((restart) => [
          restart.node,
          formatSeconds(restart.stopMs),
          formatSeconds(restart.servingMs),
          formatSeconds(restart.wellMs),
        ]),
      },
      {
        title: 'In all',
        columns: ['', 'FIGURE'],
        rows: [
          ['operations failed', load.failed],
          ['longest an operation took', formatMs(worstMs)],
          ['keys read back', formatCount(options.keys)],
        ],
      },
    ],
    stats: { phases: load.stats, turns, failed: load.failed, worstMs },
  };
}

const program: MeasurementProgram<typeof optionSpecs> = {
  name: 'rolling',
  summary: 'every node is restarted under load, one after another',
  optionSpecs,
  clusterOptionsOf: ({ nodes, shards }) => ({ nodes, shards }),
  measure,
};
runProgram(program);
