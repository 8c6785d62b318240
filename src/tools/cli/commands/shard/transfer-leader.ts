/** kvctl shard transfer-leader: transfers the Raft leadership of a shard to another replica. */
import { notInClusterError, RingraftError, systemShardId } from '../../../../base/index.js';
import { parseNumericId } from '../../../../base/text/index.js';
import type { RingraftClient } from '../../../../client/core/index.js';
import type { MapShard } from '../../../../protocol/wire/index.js';
import { replicaOf, surveyNodes } from '../../../health/index.js';
import { exitCodes, json, write } from '../../../terminal/index.js';
import { type Arguments, type CliCommand, optionalStringArg, stringArg } from '../../frame/command.js';

function parseTargetNode(args: Arguments): string {
  const [to, node] = [optionalStringArg(args, 'to'), optionalStringArg(args, 'node')];
  if ((to === undefined) === (node === undefined)) {
    throw new RingraftError('BAD_REQUEST', 'transfer-leader requires exactly one target node, such as --to n2');
  }
  return (to ?? node) as string;
}

/** Finds the leader of the system shard, which the map response does not include. */
async function findManagerNode(
  client: RingraftClient,
  { id, replicas }: MapShard,
  timeoutMs: number,
): Promise<string | null> {
  const nodes = replicas.map(({ nodeId }) => nodeId);
  const surveyedNodes = await surveyNodes(client, nodes, timeoutMs, id);
  return surveyedNodes.find((node) => replicaOf(node, id)?.role === 'leader')?.id ?? null;
}

export const transferLeader: CliCommand = {
  command: 'transfer-leader <shard> [node]',
  describe: 'Transfer the leadership of a shard; waits until the new leader has taken over',
  builder: (parser) =>
    parser
      .positional('shard', {
        type: 'string',
        describe: 'Shard id; 0 is the system shard, which stores the cluster map',
      })
      .positional('node', { type: 'string', describe: 'Same as --to' })
      .option('to', { type: 'string', requiresArg: true, describe: 'Node that should become the leader' })
      .example(
        '$0 shard transfer-leader 7 --to n2',
        'temporary: the preferred leader takes over again when it is healthy',
      )
      .example('$0 shard transfer-leader 0 --to n2', 'make n2 the manager of the cluster'),
  async run(context, args) {
    const shard = parseNumericId(stringArg(args, 'shard'), 'the shard');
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
    await client.transferLeader(shard, to, timeoutMs);
    const tookMs = Math.round(performance.now() - startedMs);
    if (context.args.output === 'json') {
      await write(io.out, json({ shard, leader: to, from, tookMs }));
    } else if (from === to) {
      await write(io.out, `shard ${shard}: ${to} is already the leader\n`);
    } else {
      await write(
        io.out,
        `shard ${shard}: ${to} became the leader in ${tookMs} ms${from === null ? '' : ` (was ${from})`}\n`,
      );
    }
    const preferredLeader = mapShard.replicas[0]?.nodeId;
    if (preferredLeader !== undefined && preferredLeader !== to) {
      io.err.write(
        `this is temporary: ${preferredLeader} is the preferred leader of shard ${shard}, and takes over again when it is healthy\n`,
      );
    }
    return exitCodes.ok;
  },
};
