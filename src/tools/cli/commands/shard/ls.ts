/** kvctl shard ls: one line per shard. */
import { RingraftError } from '../../../../base/index.js';
import type { MapShard, ShardStatus } from '../../../../protocol/wire/index.js';
import { leaderAmong, replicaOf, type SurveyedNode, survey } from '../../../health/index.js';
import { type Colors, colorsFor, exitCodes, json, table, write } from '../../../terminal/index.js';
import { type Command, optionalText } from '../../frame/command.js';
import { arcText } from '../../parts/arcs.js';

type Replica = {
  readonly nodeId: string;
  /** Null if the node does not respond or has no replica yet. */
  readonly role: ShardStatus['role'] | null;
  readonly nodeState: SurveyedNode['state'];
  /** True if the map has replaced this replica with one on another node. */
  readonly leaving: boolean;
};

type Row = {
  readonly shard: number;
  readonly arc: string;
  readonly leader: string | null;
  readonly term: number | null;
  readonly commitIndex: number | null;
  readonly appliedIndex: number | null;
  readonly lagEntries: number | null;
  /** Whether the Raft group is quiescent. Null if there is no leader, or its node does not report this. */
  readonly quiet: boolean | null;
  readonly replicas: readonly Replica[];
};

/** A node that the map lists as leaving and that does not respond may still hold its replica. */
const isPerhapsLeaving = ({ id, status }: SurveyedNode, leaving: ReadonlySet<string>): boolean =>
  leaving.has(id) && status === undefined;

function rowOf(shard: MapShard, nodes: readonly SurveyedNode[]): Row {
  const placed = new Set<string>(shard.replicas.map(({ nodeId }) => nodeId));
  const leaving = new Set<string>(shard.leaving);
  const found = nodes
    .map((node) => ({ node, replica: replicaOf(node, shard.id) }))
    .filter(({ node, replica }) => replica !== undefined || placed.has(node.id) || isPerhapsLeaving(node, leaving));
  const known = found.flatMap(({ replica }) => (replica === undefined ? [] : [replica]));
  const leader = leaderAmong(known);
  const sound = known.filter(({ role }) => role !== 'damaged');
  // Without a leader, show the most advanced replica.
  const first = leader ?? [...sound].sort((a, b) => b.term - a.term || b.commitIndex - a.commitIndex)[0];
  return {
    shard: shard.id,
    arc: arcText(shard),
    leader: found.find(({ replica }) => replica !== undefined && replica === leader)?.node.id ?? null,
    term: first?.term ?? null,
    commitIndex: first?.commitIndex ?? null,
    appliedIndex: first?.appliedIndex ?? null,
    lagEntries: leader?.lagEntries ?? null,
    quiet: leader?.isQuiet ?? null,
    replicas: found.map(({ node, replica }) => ({
      nodeId: node.id,
      role: replica?.role ?? null,
      nodeState: node.state,
      leaving: leaving.has(node.id),
    })),
  };
}

const marks: Readonly<Record<string, { readonly mark: string; readonly meaning: string }>> = {
  leader: { mark: '*', meaning: 'leader' },
  learner: { mark: '+', meaning: 'learner, does not vote yet' },
  damaged: { mark: '!', meaning: 'damaged, waiting to be replaced' },
  unknown: { mark: '?', meaning: 'node does not respond, or has no replica yet' },
};

const leavingMark = { mark: '-', meaning: 'being moved away' };

const markOf = ({ role }: Replica): { mark: string; meaning: string } | undefined => marks[role ?? 'unknown'];

function replicaText(replica: Replica, colors: Colors): string {
  const text = `${replica.nodeId}${markOf(replica)?.mark ?? ''}${replica.leaving ? leavingMark.mark : ''}`;
  if (replica.role === 'leader') return colors.bold(text);
  if (replica.role === null || replica.role === 'damaged') return colors.red(text);
  return replica.role === 'learner' ? colors.yellow(text) : text;
}

function stateText({ leader, quiet }: Row, colors: Colors): string {
  if (leader === null) return colors.red('no leader');
  if (quiet === null) return '-';
  return quiet ? colors.dim('quiet') : 'active';
}

function drawn(rows: readonly Row[], colors: Colors): string {
  const right = ['SHARD', 'TERM', 'COMMIT', 'APPLIED', 'LAG'];
  const names = ['SHARD', 'ARC', 'LEADER', 'TERM', 'COMMIT', 'APPLIED', 'LAG', 'STATE', 'REPLICAS'];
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
  const drawnTable = table(
    names.map((name) => ({ name, right: right.includes(name) })),
    lines,
    colors,
  );
  const replicas = rows.flatMap((row) => row.replicas);
  const used = new Set([...replicas.map(markOf), replicas.some(({ leaving }) => leaving) ? leavingMark : undefined]);
  const legend = [...Object.values(marks), leavingMark].filter((each) => used.has(each));
  if (legend.length === 0) return drawnTable;
  return `${drawnTable}${legend.map(({ mark, meaning }) => `${mark} ${meaning}`).join('   ')}\n`;
}

export const ls: Command = {
  command: ['ls', 'list'],
  describe: 'List shards: their leaders, log positions and replicas',
  builder: (parser) =>
    parser
      .option('node', { type: 'string', requiresArg: true, describe: 'Only shards with a replica on this node' })
      .example('$0 shard ls', 'list all shards; ARC is the range of the ring that a shard owns')
      .example('$0 shard ls --node n2 -o json', 'list the shards of one node as JSON'),
  async run(context, args) {
    const { io, timeoutMs } = context;
    const only = optionalText(args, 'node');
    const client = await context.connect();
    const { map } = await client.map(timeoutMs);
    const ids = map.nodes.map(({ id }) => id);
    if (only !== undefined && !ids.some((id) => id === only)) {
      throw new RingraftError('BAD_REQUEST', `cluster ${map.cluster} has no node ${only}; it has ${ids.join(', ')}`);
    }
    const nodes = await survey(client, ids, timeoutMs);
    const isShown = ({ replicas }: Row): boolean =>
      only === undefined || replicas.some(({ nodeId }) => nodeId === only);
    const rows = map.shards.map((shard) => rowOf(shard, nodes)).filter(isShown);
    // Show the system shard only if a node reports it. Nodes of older releases do not.
    const isReported = nodes.some((node) => replicaOf(node, map.system.id) !== undefined);
    const system = isReported ? [rowOf(map.system, nodes)].filter(isShown) : [];
    const { cluster, epoch } = map;
    const data = { cluster, epoch, system: system[0] ?? null, shards: rows };
    const isJson = context.args.output === 'json';
    await write(io.out, isJson ? json(data) : drawn([...system, ...rows], colorsFor(io.out, io.env)));
    return exitCodes.ok;
  },
};
