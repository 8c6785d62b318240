/** kvctl ring: shows the placement of shards on the hash ring. */

import { formatPercent, pluralize } from '../../../base/text/index.js';
import type { RingLayout } from '../../ring-view/index.js';
import { drawRing, sharesOf } from '../../ring-view/index.js';
import { colorsFor, exitCodes, json, table, write } from '../../terminal/index.js';
import { type CliCommand, flagArg } from '../frame/command.js';
import type { Context } from '../frame/context.js';
import { formatArcRange } from '../output/ring-arcs.js';
import { plan } from './ring/plan.js';
import { describeLayout, readLayout } from './ring/ring-layout.js';

const defaultTerminalWidth = 80;

async function printRing(
  { io, args }: Context,
  layout: RingLayout,
  include: { shards: boolean; draw: boolean },
): Promise<void> {
  const nodes = sharesOf(layout);
  const shards = layout.shards.map(({ shardId, start, end, replicas }) => ({
    id: shardId,
    start,
    end,
    replicas,
    leaving: layout.leaving.get(shardId) ?? [],
  }));
  if (args.output === 'json') {
    const { cluster, source, replication } = layout;
    await write(io.out, json({ cluster, source, replication, nodes, system: layout.system ?? null, shards }));
    return;
  }
  const colors = colorsFor(io.out, io.env);
  await write(io.out, `${describeLayout(layout)}\n`);
  const columnNames = ['NODE', 'ZONE', 'WEIGHT', 'VIRTUAL NODES', 'WANTED', 'HELD', 'REPLICAS', 'LEADERS'];
  const rows = nodes.map((node) => [
    node.id,
    node.zone,
    node.weight,
    node.virtualNodes,
    formatPercent(node.wantedShare),
    formatPercent(node.heldShare),
    node.replicas,
    node.preferredLeaders,
  ]);
  const columns = columnNames.map((name, index) => ({ name, right: index > 1 }));
  await write(io.out, table(columns, rows, colors));
  if (layout.leaving.size > 0) {
    const verb = layout.leaving.size === 1 ? 'is' : 'are';
    await write(io.out, `${pluralize(layout.leaving.size, 'shard')} ${verb} being moved; see \`kvctl shard moves\`\n`);
  }
  if (include.draw)
    await write(io.out, `\n${drawRing(layout, Math.min(io.out.columns ?? defaultTerminalWidth, 120), colors)}`);
  if (!include.shards) return;
  const arcRows: (string | number)[][] = shards.map(({ id, start, end, replicas, leaving }) => [
    id,
    formatArcRange(start, end),
    `${replicas.join(' ')}${leaving.length === 0 ? '' : ` (leaving: ${leaving.join(' ')})`}`,
  ]);
  if (layout.system !== undefined) arcRows.unshift(['system', 'none', layout.system.join(' ')]);
  await write(
    io.out,
    `\n${table([{ name: 'SHARD', right: true }, { name: 'ARC' }, { name: 'REPLICAS' }], arcRows, colors)}`,
  );
}

export const ring: CliCommand = {
  command: 'ring',
  describe: 'Show how the hash ring is divided among the nodes; `ring plan` previews a change of nodes',
  builder: (parser) =>
    parser
      .option('draw', {
        type: 'boolean',
        global: false,
        describe: 'Draw the ring, with one row per node and one cell per shard',
      })
      .option('shards', { type: 'boolean', global: false, describe: 'List every shard with its range and replicas' })
      .option('offline', {
        type: 'boolean',
        describe: 'Compute the placement of a new cluster from the configuration, without connecting',
      })
      .example('$0 ring', 'show the target (WANTED) and actual (HELD) share of each node')
      .example('$0 ring --draw', 'also draw the ring')
      .example('$0 ring --offline -c five.json', 'show the placement of a cluster that is not running yet')
      .example('$0 ring plan --add n4:d', 'preview the effect of a fourth node'),
  async run(context, args) {
    const layout = await readLayout(context, flagArg(args, 'offline'));
    await printRing(context, layout, { shards: flagArg(args, 'shards'), draw: flagArg(args, 'draw') });
    return exitCodes.ok;
  },
  subcommands: [plan],
};
