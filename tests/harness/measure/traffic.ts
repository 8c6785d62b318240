/**
 * Goal: show what the busiest node, the manager and the busiest nats-server handle in clusters too large for one machine.
 * Method: production code on a simulated clock and network (`tests/simulation/traffic`). Nothing is timed.
 */
import { colorsFor } from '../../../src/tools/terminal/colors.js';
import { json } from '../../../src/tools/terminal/json.js';
import { table } from '../../../src/tools/terminal/table.js';
import { countTraffic, situations, trafficRoles } from '../../simulation/traffic/count-traffic.js';
import type { Count } from '../../simulation/traffic/counting-mesh.js';
import { excessiveGrowthOf, type SizedTraffic } from '../../simulation/traffic/growth.js';
import { unlessStopped } from '../../support/program-runner.js';
import { runCommand } from '../benchmarks/shared/command.js';
import { parseOptions, usageError } from '../benchmarks/shared/options.js';
import { roundTo } from '../benchmarks/shared/statistics.js';

const summary = 'messages and bytes of the busiest node, the manager and the busiest nats-server, by simulation';

const optionSpecs = {
  nodes: { defaults: [12, 48, 200], min: 6, description: 'cluster sizes, one after another' },
  shards: { default: 1024, min: 1, description: 'number of shards, the same for every size' },
  rate: { default: 30, min: 1, description: 'operations per second for each node' },
  only: { text: 'all', description: `what to count beside idle, with commas: ${situations.join(', ')}` },
  kinds: { default: 3, min: 0, description: 'how many kinds of messages to list for each figure' },
};

const formatCount = (count: Count | undefined, digits = 0): string =>
  count === undefined ? '-' : `${roundTo(count.messages, digits)} / ${roundTo(count.bytes / 1000, digits)}`;

function rowsOf(sizes: readonly SizedTraffic[], situation: string, kindCount: number): string[][] {
  const cells = sizes.map(({ traffic }) => traffic[situation]);
  const rows = trafficRoles.flatMap((role) => {
    const largest = Object.entries(cells.at(-1)?.[role] ?? {}).sort(([, a], [, b]) => b.messages - a.messages);
    return largest
      .slice(0, 1 + kindCount)
      .map(([kind]) => [kind === 'all' ? role : `  ${kind}`, ...cells.map((cell) => formatCount(cell?.[role][kind]))]);
  });
  const operationRow = ['all nodes, for one request', ...cells.map((cell) => formatCount(cell?.operation, 1))];
  return cells[0]?.operation === undefined ? rows : [...rows, operationRow];
}

function formatReport(sizes: readonly SizedTraffic[], kindCount: number, excess: readonly string[]): string {
  const colors = colorsFor(process.stdout, process.env);
  const sizeHeaders = sizes.map(({ nodes }) => ({ name: `${nodes} nodes`, right: true }));
  const tables = Object.keys(sizes[0]?.traffic ?? {}).map((name) =>
    table([{ name }, ...sizeHeaders], rowsOf(sizes, name, kindCount), colors),
  );
  const legend = 'Messages / kB, sent and received: each second for a state, and in all for an event.\n';
  const verdict = excess.length === 0 ? 'nothing grows with the square of the nodes' : excess.join('\n');
  return [legend, ...tables, `${verdict}\n`].join('\n');
}

async function run(stopSignal: AbortSignal): Promise<number> {
  const options = parseOptions('measure -- traffic', summary, optionSpecs);
  const only = options.only === 'all' ? situations : options.only.split(',');
  const unknown = only.find((name) => !situations.some((situation) => situation === name));
  if (unknown !== undefined) throw usageError(`--only ${unknown}: ${situations.join(', ')} or all`);
  const sizes: SizedTraffic[] = [];
  for (const nodes of options.nodes.toSorted((a, b) => a - b))
    sizes.push({ nodes, traffic: await unlessStopped(stopSignal, () => countTraffic({ ...options, nodes, only })) });
  const excess = sizes
    .slice(1)
    .flatMap((size, index) => excessiveGrowthOf(sizes[index] as SizedTraffic, size, options.shards));
  process.stdout.write(
    options.json ? json({ program: 'traffic', sizes, excess }) : formatReport(sizes, options.kinds, excess),
  );
  return excess.length === 0 ? 0 : 1;
}

runCommand(run);
