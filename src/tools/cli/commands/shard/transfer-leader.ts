/** kvctl shard transfer-leader: transfers the Raft leadership of a shard to another replica. */
import { notInClusterError, RingraftError, systemShardId } from '../../../../base/index.js';
import type { ClusterClient } from '../../../../protocol/calls/index.js';
import type { MapShard } from '../../../../protocol/wire/index.js';
import { replicaOf, surveyNodes } from '../../../health/index.js';
import { type Arguments, operand, option, optionalOperand } from '../../frame/arguments.js';
import { defineCommand } from '../../frame/command.js';
import { idFrom } from '../../options/parsers.js';

function parseTargetNode(args: TransferLeaderArgs): string {
  const { to, node } = args;
  if ((to === undefined) === (node === undefined)) {
    throw new RingraftError('BAD_REQUEST', 'transfer-leader requires exactly one target node, such as --to n2');
  }
  return (to ?? node) as string;
}

/** Finds the leader of the system shard, which the map response does not include. */
async function findManagerNode(
  client: ClusterClient,
  { id, replicas }: MapShard,
  timeoutMs: number,
): Promise<string | null> {
  const nodes = replicas.map(({ nodeId }) => nodeId);
  const surveyedNodes = await surveyNodes(client, nodes, timeoutMs, id);
  return surveyedNodes.find((node) => replicaOf(node, id)?.role === 'leader')?.id ?? null;
}

const transferLeaderArgs = {
  shard: operand('Shard id; 0 is the system shard, which stores the cluster map', { parse: idFrom(0) }),
  node: optionalOperand('Same as --to'),
  to: option('Node that should become the leader', { selects: true }),
};

type TransferLeaderArgs = Arguments<typeof transferLeaderArgs>;

export const transferLeader = defineCommand({
  name: 'transfer-leader',
  describe: 'Transfer the leadership of a shard; waits until the new leader has taken over',
  args: transferLeaderArgs,
  examples: [
    ['kvctl shard transfer-leader 7 --to n2', 'temporary: the preferred leader takes over again when it is healthy'],
    ['kvctl shard transfer-leader 0 --to n2', 'make n2 the manager of the cluster'],
  ],
  async run(context, args) {
    const { shard } = args;
    const to = parseTargetNode(args);
    const { io, timeoutMs } = context;
    const client = await context.connect();
    const { map, leaders } = await client.map(timeoutMs);
    const shardIndex = map.shards.findIndex(({ id }) => id === shard);
    const mapShard = shard === systemShardId ? map.system : map.shards[shardIndex];
    if (mapShard === undefined) throw notInClusterError(map.cluster, 'shard', shard);
    if (!map.nodes.some(({ id }) => id === to)) {
      const ids = map.nodes.map(({ id }) => id).join(', ');
      throw new RingraftError('BAD_REQUEST', `cluster ${map.cluster} has no node ${to}; it has ${ids}`);
    }
    const from =
      leaders[shardIndex] ?? (shard === systemShardId ? await findManagerNode(client, mapShard, timeoutMs) : null);
    const startedMs = performance.now();
    await client.admin.transferLeader(shard, to, timeoutMs);
    const tookMs = Math.round(performance.now() - startedMs);
    const outcomeText =
      from === to
        ? 'is already the leader'
        : `became the leader in ${tookMs} ms${from === null ? '' : ` (was ${from})`}`;
    await context.printLine({ shard, leader: to, from, tookMs }, `shard ${shard}: ${to} ${outcomeText}`);
    const preferredLeader = mapShard.replicas[0]?.nodeId;
    if (preferredLeader !== undefined && preferredLeader !== to) {
      io.err.write(
        `this is temporary: ${preferredLeader} is the preferred leader of shard ${shard}, and takes over again when it is healthy\n`,
      );
    }
  },
});
