/**
 * `npm run sim:placement`: takes clusters up to a given size through their life cycle. Progress goes to standard error,
 * results to standard output.
 */
import { writeFileSync } from 'node:fs';
import { arch, cpus, platform } from 'node:os';
import { setImmediate as turn } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { messageOf } from '../../../src/base/index.js';
import { initHash } from '../../../src/protocol/ring/index.js';
import { colorsFor } from '../../../src/tools/terminal/colors.js';
import { startProgress } from '../../../src/tools/terminal/index.js';
import { json } from '../../../src/tools/terminal/json.js';
import { table } from '../../../src/tools/terminal/table.js';
import { drawChart } from './chart.js';
import { type PlacementCase, type PlacementStep, replication, runCase, stepCount } from './sequence.js';
import { type CaseResult, type PlacementRow, summarize } from './summary.js';

const usage = `npm run sim:placement -- [options]

Plans the placement of clusters of many sizes as they change, on the real planner, with 3 replicas per shard, 1, 3, 5
and 20 zones, equal weights and weights of 1, 2 and 4: bootstrap, a node joins, a node leaves, a zone leaves, weights
change, 10 random joins and leaves, shards split. Other clusters have hosts of 4 or 8 nodes and 2, 3 or 5 regions:
there a host leaves as well, and a region leaves and returns. Checks all placement guarantees after each step.

  --nodes N     nodes of the largest clusters           [default: 1000]
  --shards N    shards of the largest clusters          [default: 100000]
  --seed N      seed of the random choices              [default: 1]
  --chart FILE  draw the results as SVG
  -o json       print every step of every case as one JSON object
  --help

Exit codes: 0 all checks passed; 1 a check failed; 2 usage; 130 interrupted.
`;

const zoneCounts = [1, 3, 5, 20];
const topologies: readonly Pick<PlacementCase, 'zones' | 'perHost' | 'regions' | 'weights'>[] = [
  { zones: 1, perHost: 4, weights: 'equal' },
  { zones: 3, perHost: 8, weights: 'mixed' },
  { zones: 4, perHost: 4, regions: 2, weights: 'equal' },
  { zones: 3, regions: 3, weights: 'mixed' },
  { zones: 9, perHost: 4, regions: 3, weights: 'equal' },
  { zones: 15, perHost: 4, regions: 5, weights: 'mixed' },
];
const sizeFractions = [0.01, 0.03, 0.1, 0.3, 1];
const maxReportedBreaches = 20;

class UsageError extends Error {}
class StoppedError extends Error {}

type PlacementSimOptions = {
  readonly nodes: number;
  readonly shards: number;
  readonly seed: number;
  readonly chart: string | undefined;
  readonly json: boolean;
};

function parseCommandLine() {
  try {
    return parseArgs({
      options: {
        nodes: { type: 'string', default: '1000' },
        shards: { type: 'string', default: '100000' },
        seed: { type: 'string', default: '1' },
        chart: { type: 'string' },
        output: { type: 'string', short: 'o', default: 'table' },
        help: { type: 'boolean', short: 'h', default: false },
      },
    }).values;
  } catch (error) {
    throw new UsageError(messageOf(error));
  }
}

/** Returns undefined if the usage text was requested. */
function optionsOf(values: ReturnType<typeof parseCommandLine>): PlacementSimOptions | undefined {
  if (values.help) return undefined;
  const integerOption = (name: 'nodes' | 'shards' | 'seed', min: number): number => {
    const value = Number(values[name]);
    if (values[name].trim() !== '' && Number.isSafeInteger(value) && value >= min) return value;
    throw new UsageError(`--${name} ${values[name]}: a whole number from ${min} on`);
  };
  if (!['table', 'json'].includes(values.output)) throw new UsageError(`-o ${values.output}: table or json`);
  return {
    nodes: integerOption('nodes', replication + 2),
    shards: integerOption('shards', 1),
    seed: integerOption('seed', 0),
    chart: values.chart,
    json: values.output === 'json',
  };
}

/** The cases for all sizes up to the largest. A cluster has at least two hosts in each zone. */
function casesOf({ nodes, shards, seed }: PlacementSimOptions): readonly PlacementCase[] {
  const sizes = new Map<number, number>();
  for (const fraction of sizeFractions) {
    sizes.set(Math.max(replication + 2, Math.round(fraction * nodes)), Math.max(1, Math.round(fraction * shards)));
  }
  const zoneCases = zoneCounts.flatMap((zones) => (['equal', 'mixed'] as const).map((weights) => ({ zones, weights })));
  return [...sizes].flatMap(([nodeCount, shardCount]) =>
    [...zoneCases, ...topologies]
      .map((kind): PlacementCase => ({ nodes: nodeCount, shards: shardCount, ...kind, seed }))
      .filter(({ zones, perHost = 1 }) => zones * perHost * 2 <= nodeCount),
  );
}

/** Runs the cases. The run can be interrupted between any two steps. */
async function runAll(cases: readonly PlacementCase[], isStopped: () => boolean): Promise<readonly CaseResult[]> {
  const weightOf = ({ shards }: PlacementCase): number => shards * stepCount;
  const total = cases.reduce((sum, testCase) => sum + weightOf(testCase), 0);
  const progress = startProgress({ err: process.stderr }, 'placing', total, 'shards');
  const results: CaseResult[] = [];
  try {
    for (const given of cases) {
      const steps: PlacementStep[] = [];
      for (const step of runCase(given)) {
        steps.push(step);
        progress.advance(given.shards);
        await turn();
        if (isStopped()) throw new StoppedError();
      }
      progress.advance(weightOf(given) - given.shards * steps.length);
      results.push({ given, steps });
    }
  } finally {
    progress.stop();
  }
  return results;
}

function formatRows(rows: readonly PlacementRow[]): string {
  const names = [
    'NODES',
    'SHARDS',
    'STEP',
    'PLANS',
    'MAX/FAIR',
    'MIN/FAIR',
    'DEV',
    'MOVED',
    'IDEAL',
    'RATIO',
    'SPREAD BREACHES',
    'LEADERS MAX-MIN',
    'FROM PART',
    'PLAN cpu ms',
    'LEADERS cpu ms',
  ];
  const lines = rows.map((row) => [
    row.nodes,
    row.shards,
    row.step,
    row.plans,
    row.highest.toFixed(3),
    row.lowest.toFixed(3),
    row.deviation.toFixed(3),
    row.moved,
    row.ideal.toFixed(0),
    row.ratio === null ? '-' : row.ratio.toFixed(3),
    row.zoneViolations,
    row.leaderRange === 0 ? '-' : row.leaderRange,
    row.leaderFurthest.toFixed(2),
    row.planMs.toFixed(0),
    row.leadersMs.toFixed(0),
  ]);
  const columns = names.map((name) => ({ name, right: name !== 'STEP' }));
  return table(columns, lines, colorsFor(process.stdout, process.env));
}

/** Returns whether all checks passed. */
async function run(options: PlacementSimOptions): Promise<boolean> {
  let isStopping = false;
  // A second signal ends the process at once.
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) {
    process.once(signal, () => {
      isStopping = true;
    });
  }
  await initHash();
  const startedMs = performance.now();
  const results = await runAll(casesOf(options), () => isStopping);
  const rows = summarize(results);
  const breaches = results.flatMap(({ given, steps }) =>
    steps.flatMap(({ name, breaches: stepBreaches }) =>
      stepBreaches.map((breach) => ({ ...given, step: name, breach })),
    ),
  );
  if (options.chart !== undefined) writeFileSync(options.chart, drawChart(results, rows));
  const machine = { cpus: cpus().length, model: cpus()[0]?.model ?? '', system: `${platform()} ${arch()}` };
  const peakMb = Math.round(process.resourceUsage().maxRSS / 1024);
  const seconds = Math.round((performance.now() - startedMs) / 1000);
  if (options.json) {
    process.stdout.write(json({ options, machine, node: process.version, seconds, peakMb, breaches, rows, results }));
    return breaches.length === 0;
  }
  const plans = results.reduce((sum, { steps }) => sum + steps.length, 0);
  const lines = breaches.slice(0, maxReportedBreaches).map((breach) => `- ${JSON.stringify(breach)}\n`);
  const verdict = breaches.length === 0 ? 'all checks held' : `${breaches.length} CHECKS FAILED`;
  process.stdout.write(
    `${formatRows(rows)}\nEach row is the worst of its plans, MOVED and IDEAL are their sums; at most ${peakMb} MB of memory.\n` +
      `${plans} steps of ${results.length} clusters in ${seconds} s; ${verdict}\n${lines.join('')}`,
  );
  return breaches.length === 0;
}

async function main(): Promise<number> {
  const options = optionsOf(parseCommandLine());
  if (options !== undefined) return (await run(options)) ? 0 : 1;
  process.stdout.write(usage);
  return 0;
}

main().then(
  (code) => {
    process.exitCode = code;
  },
  (error: unknown) => {
    const isUsage = error instanceof UsageError;
    if (error instanceof StoppedError) process.stderr.write('stopped\n');
    else process.stderr.write(`${isUsage ? messageOf(error) : String((error as Error).stack ?? error)}\n`);
    process.exitCode = error instanceof StoppedError ? 130 : isUsage ? 2 : 1;
  },
);
