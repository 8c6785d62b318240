/** kvctl shard info: shows the Raft state of every replica of one shard, side by side. */
import { notInClusterError, type ReplicaId } from '../../../../base/index.js';
import { allShards, type ShardDetail, type ShardStatus } from '../../../../protocol/wire/index.js';
import {
  checkShardHealth,
  confirmAbsences,
  leaderAmong,
  replicaMemberOf,
  replicaOf,
  type ShardReplicaReport,
  surveyNodes,
} from '../../../health/index.js';
import { type Colors, colorsFor, exitCodes, table } from '../../../terminal/index.js';
import { warningLines } from '../../diagnostics/findings.js';
import { replicaLabel, shardFindingText } from '../../diagnostics/shard-findings.js';
import { operand } from '../../frame/arguments.js';
import { defineCommand } from '../../frame/command.js';
import { idFrom } from '../../options/parsers.js';
import { arcText } from '../../output/ring-arcs.js';

/** Names the node that hosts a replica. */
const nodeNameOf = (id: ReplicaId, detail: ShardDetail): string => replicaLabel(replicaMemberOf(id, detail));

type ReplicaField = readonly [name: string, value: (replica: ShardStatus) => string | number | undefined];

/** `votedFor` is 0 if the replica has not voted. */
const voteText = (detail: ShardDetail): string =>
  detail.votedFor === 0 ? 'none' : nodeNameOf(detail.votedFor, detail);

const replicaFields: readonly ReplicaField[] = [
  ['replica', ({ replicaId }) => replicaId],
  ['leader known', ({ leaderNode }) => leaderNode ?? 'none'],
  ['term', ({ term }) => term],
  ['vote', ({ detail }) => detail && voteText(detail)],
  ['first index', ({ firstIndex }) => firstIndex],
  ['last index', ({ lastIndex }) => lastIndex],
  ['persisted', ({ detail }) => detail?.persistedIndex],
  ['commit', ({ commitIndex }) => commitIndex],
  ['applied', ({ appliedIndex }) => appliedIndex],
  ['quiet', ({ isQuiet }) => (isQuiet === undefined ? undefined : isQuiet ? 'yes' : 'no')],
];

function replicaTable(observedReplicas: readonly ShardReplicaReport[], colors: Colors): string {
  const roleText = ({ replica }: ShardReplicaReport): string => {
    if (replica === undefined) return '-';
    if (replica.role === 'leader') return colors.bold(replica.role);
    return replica.role === 'damaged' ? colors.red(replica.role) : replica.role;
  };
  const stateText = ({ state, isHeardByPeers }: ShardReplicaReport): string =>
    state === 'up' ? colors.green(state) : isHeardByPeers ? colors.yellow('out of reach') : colors.red(state);
  // A damaged replica reports zeros, which must not be shown as real values.
  const intactStatus = ({ replica }: ShardReplicaReport): ShardStatus | undefined =>
    replica?.role === 'damaged' ? undefined : replica;
  const rows = replicaFields.map(([name, value]) => [
    name,
    ...observedReplicas.map((observed) => {
      const replica = intactStatus(observed);
      return (replica && value(replica)) ?? '-';
    }),
  ]);
  return table(
    [{ name: '' }, ...observedReplicas.map(({ nodeId }) => ({ name: nodeId, right: true }))],
    [['node', ...observedReplicas.map(stateText)], ['role', ...observedReplicas.map(roleText)], ...rows],
    colors,
  );
}

function configurationText(detail: ShardDetail): string {
  const formatReplicas = (ids: readonly ReplicaId[]): string =>
    [...ids]
      .sort((a, b) => a - b)
      .map((id) => `${nodeNameOf(id, detail)} (${id})`)
      .join(', ');
  const sections = [`voters ${formatReplicas(detail.voters) || 'none'}`];
  if (detail.outgoing.length > 0) sections.push(`outgoing ${formatReplicas(detail.outgoing)}`);
  if (detail.learners.length > 0) sections.push(`learners ${formatReplicas(detail.learners)}`);
  return sections.join('; ');
}

/** Formats the Raft configuration: one line if all replicas agree, otherwise one line per distinct configuration. */
function configurationLines(observedReplicas: readonly ShardReplicaReport[]): string {
  const nodesByConfiguration = new Map<string, string[]>();
  for (const { nodeId, replica } of observedReplicas) {
    if (replica?.detail === undefined) continue;
    const configuration = configurationText(replica.detail);
    nodesByConfiguration.set(configuration, [...(nodesByConfiguration.get(configuration) ?? []), nodeId]);
  }
  const isUnanimous = nodesByConfiguration.size === 1;
  return [...nodesByConfiguration]
    .map(([configuration, nodes]) => `configuration${isUnanimous ? '' : ` on ${nodes.join(', ')}`}: ${configuration}\n`)
    .join('');
}

function followerTable({ nodeId, replica }: ShardReplicaReport, colors: Colors): string {
  const { detail, lastIndex, isQuiet } = replica as ShardStatus;
  if (detail === undefined || detail.followers.length === 0) return '';
  const followers = [...detail.followers].sort((a, b) => a.replicaId - b.replicaId);
  const rows = followers.map(({ replicaId, state, matchIndex, nextIndex, isActive }) => [
    nodeNameOf(replicaId, detail),
    replicaId,
    state,
    matchIndex,
    nextIndex,
    Math.max(0, lastIndex - matchIndex),
    isActive ? 'yes' : isQuiet === true ? '-' : colors.red('no'),
  ]);
  const columnNames = ['FOLLOWER', 'REPLICA', 'STATE', 'MATCH', 'NEXT', 'LACKS', 'ACTIVE'];
  const rightAligned = ['REPLICA', 'MATCH', 'NEXT', 'LACKS'];
  const columns = columnNames.map((name) => ({ name, right: rightAligned.includes(name) }));
  return `\nfollowers of leader ${nodeId}:\n${table(columns, rows, colors)}`;
}

export const info = defineCommand({
  name: 'info',
  describe: 'Show the Raft state of all replicas of a shard (exit code 5 if it has no leader)',
  args: { shard: operand('Shard id; 0 is the system shard, which stores the cluster map', { parse: idFrom(0) }) },
  examples: [
    ['kvctl shard info 7', 'compare the replicas of shard 7, and show any warnings'],
    ['kvctl shard info 7 -o json', 'print JSON'],
  ],
  async run(context, args) {
    const id = args.shard;
    const { io, timeoutMs } = context;
    const client = await context.connect();
    const { map } = await client.map(timeoutMs);
    const shard = allShards(map).find((candidate) => candidate.id === id);
    if (shard === undefined) throw notInClusterError(map.cluster, 'shard', id);
    const ids = map.nodes.map((node) => node.id);
    const assignedNodes = new Set(shard.replicas.map(({ nodeId }) => nodeId));
    const { leaving } = shard;
    const survey = await surveyNodes(client, ids, timeoutMs, id);
    const observedReplicas = (await confirmAbsences(client, context.clock, survey, timeoutMs, id))
      .map((node) => ({
        nodeId: node.id,
        state: node.state,
        isHeardByPeers: node.isHeardByPeers,
        replica: replicaOf(node, id),
      }))
      .filter(({ nodeId, replica }) => replica !== undefined || assignedNodes.has(nodeId));
    const leader = leaderAmong(observedReplicas.flatMap(({ replica }) => (replica === undefined ? [] : [replica])));
    const warnings = checkShardHealth(observedReplicas).map(shardFindingText);
    const preferred = shard.replicas[0]?.nodeId ?? null;
    const leaderNode =
      observedReplicas.find(({ replica }) => replica !== undefined && replica === leader)?.nodeId ?? null;
    const nodes = observedReplicas.map(({ nodeId, state, replica }) => ({ nodeId, state, replica: replica ?? null }));
    const data = { shard: id, arc: arcText(shard), preferred, leader: leaderNode, leaving, nodes, warnings };
    await context.print(data, () => {
      const colors = colorsFor(io.out, io.env);
      const leaders = observedReplicas.filter(({ replica }) => replica?.role === 'leader');
      const sections = [
        `shard ${id} (${arcText(shard)})${preferred === null ? '' : `, preferred leader ${preferred}`}\n`,
        leaving.length === 0 ? '\n' : `a replica is being moved off ${leaving.join(', ')}\n\n`,
        replicaTable(observedReplicas, colors),
        `\n${configurationLines(observedReplicas)}`,
        ...leaders.map((candidate) => followerTable(candidate, colors)),
        ...(warnings.length > 0 ? ['\n'] : []),
        warningLines(warnings, colors),
      ];
      return sections.join('');
    });
    return leader === undefined ? exitCodes.noLeaderOrQuorum : exitCodes.ok;
  },
});
