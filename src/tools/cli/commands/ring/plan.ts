/** kvctl ring plan: shows which replicas would move if nodes were added or removed. It changes nothing. */
import { RingraftError } from '../../../../base/index.js';
import { formatPercent, pluralize } from '../../../../base/text/index.js';
import {
  type FreeSpace,
  type PlacementNode,
  type PlacementPlan,
  planPlacement,
  unlimitedSpace,
} from '../../../../protocol/ring/index.js';
import { tryFetchView } from '../../../../router/admin-tasks/index.js';
import type { RingLayout } from '../../../ring-view/index.js';
import { colorsFor, table } from '../../../terminal/index.js';
import { flag, listOption, option } from '../../frame/arguments.js';
import { defineCommand } from '../../frame/command.js';
import type { Context } from '../../frame/context.js';
import { countFrom } from '../../options/parsers.js';
import { applyNodeChanges, parseChanges } from './ring-changes.js';
import { describeLayout, offlineOption, readLayout } from './ring-layout.js';

const formatFraction = (count: number): string => count.toFixed(1).replace(/\.0$/, '');

function nodeRows({ moves, replicasPerNode }: PlacementPlan, nodes: readonly PlacementNode[]) {
  return replicasPerNode.map(({ id, before, after, fair }) => {
    const node = nodes.find((candidate) => candidate.id === id);
    return {
      id,
      zone: node?.zone ?? null,
      ...(node?.host !== undefined && { host: node.host }),
      ...(node?.region !== undefined && { region: node.region }),
      weight: node?.weight ?? null,
      before,
      gains: moves.filter(({ to }) => to === id).length,
      loses: moves.filter(({ from }) => from === id).length,
      after,
      fair,
    };
  });
}

const countMovedReplicas = ({ moves }: PlacementPlan): number => moves.filter(({ to }) => to !== null).length;

function planSummary(plan: PlacementPlan, replicas: number): string {
  const moved = countMovedReplicas(plan);
  const dropped = plan.moves.length - moved;
  const droppedText = dropped === 0 ? '' : `, ${dropped} dropped`;
  if (moved === 0) return `nothing would move${droppedText}`;
  const idealText =
    plan.idealMoves === 0
      ? 'only to satisfy placement rules'
      : `ideal is ${formatFraction(plan.idealMoves)}, ratio ${(moved / plan.idealMoves).toFixed(2)}`;
  const movedText = `${moved} of ${replicas} replicas would move (${formatPercent(plan.movedShare)}; ${idealText})`;
  return `${movedText}${droppedText}; data size not estimated`;
}

async function printPlan(
  context: Context,
  layout: RingLayout,
  nodes: readonly PlacementNode[],
  plan: PlacementPlan,
  replication: number,
  listMoves: boolean,
): Promise<void> {
  const { cluster, source, shards } = layout;
  const replicas = shards.length * replication;
  const rows = nodeRows(plan, [...nodes, ...layout.nodes]);
  const { idealMoves, movedShare, idealShare, moves } = plan;
  const moved = countMovedReplicas(plan);
  const ratio = idealMoves === 0 ? null : moved / idealMoves;
  const stats = { replicas, moved, ideal: idealMoves, ratio, movedShare, idealShare, bytes: null };
  const colors = colorsFor(context.io.out, context.io.env);
  const signedCell = (sign: string, count: number, colorize: (text: string) => string): string =>
    count === 0 ? '-' : colorize(`${sign}${count}`);
  const locationKinds = (['region', 'zone', 'host'] as const).filter((kind) => rows.some((row) => kind in row));
  const tableRows = rows.map((row) => [
    row.id,
    ...locationKinds.map((kind) => row[kind] ?? '-'),
    row.weight ?? '-',
    row.before,
    signedCell('+', row.gains, colors.green),
    signedCell('-', row.loses, colors.yellow),
    row.after,
    formatFraction(row.fair),
  ]);
  const columnNames = [
    'NODE',
    ...locationKinds.map((kind) => kind.toUpperCase()),
    'WEIGHT',
    'NOW',
    'GAINS',
    'LOSES',
    'THEN',
    'FAIR',
  ];
  const columns = columnNames.map((name, index) => ({ name, right: index > locationKinds.length }));
  const sections = [`${describeLayout(layout)}\n${planSummary(plan, replicas)}\n`, table(columns, tableRows, colors)];
  if (listMoves && moves.length > 0) {
    const moveRows = moves.map(({ shardId, from, to }) => [shardId, from ?? '(new)', to ?? '(dropped)']);
    sections.push(`\n${table([{ name: 'SHARD', right: true }, { name: 'FROM' }, { name: 'TO' }], moveRows, colors)}`);
  }
  await context.print({ cluster, source, replication, ...stats, nodes: rows, moves }, sections.join(''));
}

/** The manager lists the sizes of only some shards. The others count as average ones, and a node to be added as having space. */
async function readFreeSpace(context: Context): Promise<FreeSpace> {
  const view = await tryFetchView(await context.connect(), context.timeoutMs);
  if (view === undefined) {
    context.warn('the manager does not respond, so this plan ignores free space. Check `kvctl status`, and plan again');
    return unlimitedSpace;
  }
  const { spareBytes, meanShardBytes } = view.placement;
  const spareBytesByNode = new Map(Object.entries(spareBytes));
  return {
    spareBytes: (node) => spareBytesByNode.get(node) ?? Number.POSITIVE_INFINITY,
    shardBytes: (id) => view.load.shards.find(({ shardId }) => shardId === id)?.bytes ?? meanShardBytes,
  };
}

function warnOfInsufficientSpace(context: Context, { withheld, unplaced }: PlacementPlan): void {
  for (const node of new Set(withheld.map(({ node }) => node)))
    context.warn(
      `${node} cannot take its share of replicas now: it lacks free space or does not respond. Check \`kvctl node ls\``,
    );
  if (unplaced.length > 0)
    context.warn(
      `no node can take a new replica of ${pluralize(unplaced.length, 'shard')}. Free disk space or add a node`,
    );
}

export const plan = defineCommand({
  name: 'plan',
  describe: 'Preview the replica moves for a change of nodes; changes nothing',
  args: {
    offline: offlineOption,
    add: listOption(
      'Node to add: node:zone, node:zone:weight or node:weight:zone, optionally followed by :host=NAME and :region=NAME (repeatable)',
      { repeats: true },
    ),
    remove: listOption('Node to remove (repeatable)', { repeats: true }),
    replication: option('Replication factor [default: the current one]', { parse: countFrom(1) }),
    moves: flag('List every replica that would move'),
  },
  examples: [
    ['kvctl ring plan --add n4:d', 'add a fourth node in a new zone; FAIR is the ideal number of replicas'],
    ['kvctl ring plan --add n4:a:2 --add n5:b --remove n2 --moves', 'combine several changes and list each move'],
    ['kvctl ring plan --add n4:a:host=m2:region=eu', 'add a node with its host and region'],
    ['kvctl ring plan --offline -c five.json --remove n5', 'plan for a cluster that is not running'],
  ],
  async run(context, args) {
    const changes = parseChanges(args.add, args.remove);
    const requestedReplication = args.replication;
    const layout = await readLayout(context, args.offline);
    const nodes = applyNodeChanges(layout.nodes, changes);
    const replication = requestedReplication ?? layout.replication;
    if (nodes.length < replication) {
      const message = `replication factor ${replication} requires at least ${pluralize(replication, 'node')}, but the plan leaves ${nodes.length}`;
      throw new RingraftError('BAD_REQUEST', `${message}. Keep more nodes, or lower --replication`);
    }
    const freeSpace = layout.source === 'cluster' ? await readFreeSpace(context) : unlimitedSpace;
    const plan = planPlacement(layout.shards, nodes, replication, { freeSpace });
    warnOfInsufficientSpace(context, plan);
    await printPlan(context, layout, nodes, plan, replication, args.moves);
  },
});
