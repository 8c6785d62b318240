/** kvctl ring: shows the placement of shards on the hash ring. */

import { formatPercent, pluralize } from '../../../base/text/index.js';
import { drawRing, type RingLayout, sharesOf } from '../../ring-view/index.js';
import { colorsFor, table } from '../../terminal/index.js';
import { flag } from '../frame/arguments.js';
import { defineCommand } from '../frame/command.js';
import type { Context } from '../frame/context.js';
import { formatArcRange } from '../output/ring-arcs.js';
import { plan } from './ring/plan.js';
import { describeLayout, offlineOption, readLayout } from './ring/ring-layout.js';

const defaultTerminalWidth = 80;

async function printRing(
  context: Context,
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
  const { io } = context;
  const colors = colorsFor(io.out, io.env);
  const sections = [`${describeLayout(layout)}\n`];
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
  sections.push(table(columns, rows, colors));
  if (io.out.isTTY === true && layout.system !== undefined)
    sections.push(`\`kvctl status\` also counts the system shard, which is on ${layout.system.join(' ')}\n`);
  if (layout.leaving.size > 0) {
    const verb = layout.leaving.size === 1 ? 'is' : 'are';
    sections.push(`${pluralize(layout.leaving.size, 'shard')} ${verb} being moved; see \`kvctl shard moves\`\n`);
  }
  if (include.draw)
    sections.push(`\n${drawRing(layout, Math.min(io.out.columns ?? defaultTerminalWidth, 120), colors)}`);
  if (include.shards) {
    const arcRows: (string | number)[][] = shards.map(({ id, start, end, replicas, leaving }) => [
      id,
      formatArcRange(start, end),
      `${replicas.join(' ')}${leaving.length === 0 ? '' : ` (leaving: ${leaving.join(' ')})`}`,
    ]);
    if (layout.system !== undefined) arcRows.unshift(['system', 'none', layout.system.join(' ')]);
    sections.push(
      `\n${table([{ name: 'SHARD', right: true }, { name: 'ARC' }, { name: 'REPLICAS' }], arcRows, colors)}`,
    );
  }
  const { cluster, source, replication } = layout;
  await context.print(
    { cluster, source, replication, nodes, system: layout.system ?? null, shards },
    sections.join(''),
  );
}

export const ring = defineCommand({
  name: 'ring',
  describe: 'Show how the hash ring is divided among the nodes; `ring plan` previews a change of nodes',
  args: {
    draw: flag('Draw the ring, with one row per node and one cell per shard'),
    shards: flag('List every shard with its range and replicas'),
    offline: offlineOption,
  },
  examples: [
    ['kvctl ring', 'show the target (WANTED) and actual (HELD) share of each node'],
    ['kvctl ring --draw', 'also draw the ring'],
    ['kvctl ring --offline -c five.json', 'show the placement of a cluster that is not running yet'],
    ['kvctl ring plan --add n4:d', 'preview the effect of a fourth node'],
  ],
  subcommands: [plan],
  async run(context, args) {
    const layout = await readLayout(context, args.offline);
    await printRing(context, layout, { shards: args.shards, draw: args.draw });
  },
});
