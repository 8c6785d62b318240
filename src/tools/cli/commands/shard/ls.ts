/** kvctl shard ls: one line per shard. */
import { RingraftError } from '../../../../base/index.js';
import type { MapShard, ShardStatus } from '../../../../protocol/wire/index.js';
import { leaderAmong, replicaOf, type SurveyedNode, surveyNodes } from '../../../health/index.js';
import { type Colors, colorsFor, table } from '../../../terminal/index.js';
import { option } from '../../frame/arguments.js';
import { defineCommand } from '../../frame/command.js';
import { arcText } from '../../output/ring-arcs.js';

type ShardListReplica = {
  readonly nodeId: string;
  /** Null if the node does not respond or has no replica yet. */
  readonly role: ShardStatus['role'] | null;
  readonly nodeState: SurveyedNode['state'];
  /** True if the map has replaced this replica with one on another node. */
  readonly leaving: boolean;
};

type ShardListRow = {
  readonly shard: number;
  readonly arc: string;
  readonly leader: string | null;
  readonly term: number | null;
  readonly commitIndex: number | null;
  readonly appliedIndex: number | null;
  readonly lagEntries: number | null;
  /** Whether the Raft group is quiescent. Null if there is no leader, or its node does not report this. */
  readonly quiet: boolean | null;
  readonly replicas: readonly ShardListReplica[];
};

/** A node that the map lists as leaving and that does not respond may still hold its replica. */
const mayBeLeaving = ({ id, status }: SurveyedNode, leaving: ReadonlySet<string>): boolean =>
  leaving.has(id) && status === undefined;

function rowOf(shard: MapShard, nodes: readonly SurveyedNode[]): ShardListRow {
  const assignedNodes = new Set<string>(shard.replicas.map(({ nodeId }) => nodeId));
  const leaving = new Set<string>(shard.leaving);
  const nodeReplicas = nodes
    .map((node) => ({ node, replica: replicaOf(node, shard.id) }))
    .filter(({ node, replica }) => replica !== undefined || assignedNodes.has(node.id) || mayBeLeaving(node, leaving));
  const statuses = nodeReplicas.flatMap(({ replica }) => (replica === undefined ? [] : [replica]));
  const leader = leaderAmong(statuses);
  const intactStatuses = statuses.filter(({ role }) => role !== 'damaged');
  // Without a leader, show the most advanced replica.
  const representative =
    leader ?? [...intactStatuses].sort((a, b) => b.term - a.term || b.commitIndex - a.commitIndex)[0];
  return {
    shard: shard.id,
    arc: arcText(shard),
    leader: nodeReplicas.find(({ replica }) => replica !== undefined && replica === leader)?.node.id ?? null,
    term: representative?.term ?? null,
    commitIndex: representative?.commitIndex ?? null,
    appliedIndex: representative?.appliedIndex ?? null,
    lagEntries: leader?.lagEntries ?? null,
    quiet: leader?.isQuiet ?? null,
    replicas: nodeReplicas.map(({ node, replica }) => ({
      nodeId: node.id,
      role: replica?.role ?? null,
      nodeState: node.state,
      leaving: leaving.has(node.id),
    })),
  };
}

const roleMarks: Readonly<Record<string, { readonly mark: string; readonly meaning: string }>> = {
  leader: { mark: '*', meaning: 'leader' },
  learner: { mark: '+', meaning: 'learner, does not vote yet' },
  damaged: { mark: '!', meaning: 'damaged, waiting to be replaced' },
  unknown: { mark: '?', meaning: 'node does not respond, or has no replica yet' },
};

const leavingMark = { mark: '-', meaning: 'being moved away' };

const markOf = ({ role }: ShardListReplica): { mark: string; meaning: string } | undefined =>
  roleMarks[role ?? 'unknown'];

function replicaText(replica: ShardListReplica, colors: Colors): string {
  const text = `${replica.nodeId}${markOf(replica)?.mark ?? ''}${replica.leaving ? leavingMark.mark : ''}`;
  if (replica.role === 'leader') return colors.bold(text);
  if (replica.role === null || replica.role === 'damaged') return colors.red(text);
  return replica.role === 'learner' ? colors.yellow(text) : text;
}

function stateText({ leader, quiet }: ShardListRow, colors: Colors): string {
  if (leader === null) return colors.red('no leader');
  if (quiet === null) return '-';
  return quiet ? colors.dim('quiet') : 'active';
}

function render(rows: readonly ShardListRow[], colors: Colors): string {
  const rightAligned = ['SHARD', 'TERM', 'COMMIT', 'APPLIED', 'LAG'];
  const columnNames = ['SHARD', 'ARC', 'LEADER', 'TERM', 'COMMIT', 'APPLIED', 'LAG', 'STATE', 'REPLICAS'];
  const lines = rows.map((row) => [
    row.shard,
    row.arc,
    row.leader ?? '-',
    row.term ?? '-',
    row.commitIndex ?? '-',
    row.appliedIndex ?? '-',
    row.lagEntries ?? '-',
    stateText(row, colors),
    row.replicas.map((replica) => replicaText(replica, colors)).join(' '),
  ]);
  const tableText = table(
    columnNames.map((name) => ({ name, right: rightAligned.includes(name) })),
    lines,
    colors,
  );
  const replicas = rows.flatMap((row) => row.replicas);
  const usedMarks = new Set([
    ...replicas.map(markOf),
    replicas.some(({ leaving }) => leaving) ? leavingMark : undefined,
  ]);
  const legend = [...Object.values(roleMarks), leavingMark].filter((entry) => usedMarks.has(entry));
  if (legend.length === 0) return tableText;
  return `${tableText}${legend.map(({ mark, meaning }) => `${mark} ${meaning}`).join('   ')}\n`;
}

export const ls = defineCommand({
  name: 'ls',
  aliases: ['list'],
  describe: 'List shards: their leaders, log positions and replicas',
  args: {
    // Two names are joined into one that is refused, so that neither is dropped silently.
    node: option('Only shards with a replica on this node', { repeats: true }),
  },
  examples: [
    ['kvctl shard ls', 'list all shards; ARC is the range of the ring that a shard owns'],
    ['kvctl shard ls --node n2 -o json', 'list the shards of one node as JSON'],
  ],
  async run(context, args) {
    const { io, timeoutMs } = context;
    const nodeFilter = args.node;
    const client = await context.connect();
    const { map } = await client.map(timeoutMs);
    const ids = map.nodes.map(({ id }) => id);
    if (nodeFilter !== undefined && !ids.some((id) => id === nodeFilter)) {
      throw new RingraftError(
        'BAD_REQUEST',
        `cluster ${map.cluster} has no node ${nodeFilter}; it has ${ids.join(', ')}`,
      );
    }
    const nodes = await surveyNodes(client, ids, timeoutMs);
    const matchesFilter = ({ replicas }: ShardListRow): boolean =>
      nodeFilter === undefined || replicas.some(({ nodeId }) => nodeId === nodeFilter);
    const rows = map.shards.map((shard) => rowOf(shard, nodes)).filter(matchesFilter);
    // Show the system shard only if a node reports it.
    const isSystemShardReported = nodes.some((node) => replicaOf(node, map.system.id) !== undefined);
    const system = isSystemShardReported ? [rowOf(map.system, nodes)].filter(matchesFilter) : [];
    const { cluster, epoch } = map;
    const data = { cluster, epoch, system: system[0] ?? null, shards: rows };
    await context.print(data, () => render([...system, ...rows], colorsFor(io.out, io.env)));
  },
});
