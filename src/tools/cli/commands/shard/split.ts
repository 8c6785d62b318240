/** kvctl shard split: turns the upper part of a shard's range into a new shard. */
import { notInClusterError } from '../../../../base/index.js';
import { allShards, defaultSplitPosition, type MapShard } from '../../../../protocol/wire/index.js';
import { fetchMap, runAdminCommand, waitUntil } from '../../../../router/admin-tasks/index.js';
import { exitCodes } from '../../../terminal/index.js';
import { operand, option } from '../../frame/arguments.js';
import { defineCommand } from '../../frame/command.js';
import { idFrom } from '../../options/parsers.js';
import { formatArcRange, parsePosition } from '../../output/ring-arcs.js';

export const split = defineCommand({
  name: 'split',
  describe: 'Split a shard in two; it stays available, and no data is moved',
  args: {
    shard: operand('Shard id', { parse: idFrom(0) }),
    at: option('First ring position of the new shard, in hex as `shard ls` prints it [default: the middle]', {
      selects: true,
      parse: parsePosition,
    }),
  },
  examples: [
    ['kvctl shard split 7', 'the upper half gets the next free shard id'],
    ['kvctl shard split 7 --at 6c000000', 'shard 7 keeps the range below that position'],
  ],
  async run(context, args) {
    const { shard, at: requestedPosition } = args;
    const { io, timeoutMs } = context;
    const client = await context.connect();
    const map = await fetchMap(client, timeoutMs);
    const parentShard = allShards(map).find(({ id }) => id === shard);
    if (parentShard === undefined) throw notInClusterError(map.cluster, 'shard', shard);
    const at = requestedPosition ?? defaultSplitPosition(parentShard);
    const epoch = await runAdminCommand(client, { op: 'split', shard, at }, timeoutMs);
    let childShard: MapShard | undefined;
    const poll = async (): Promise<boolean> => {
      childShard = (await fetchMap(client, timeoutMs)).shards.find(({ arcStart }) => arcStart === at);
      return childShard !== undefined && childShard.isSplitting !== true;
    };
    const timeoutMessage = () =>
      `the new half of shard ${shard} has no leader yet. The split continues once a majority of its replicas is up; see \`kvctl status\``;
    const isDone = await waitUntil(context, {
      describeUnmet: timeoutMessage,
      timeoutMs,
      poll,
      onTransientError: () => {},
      pollIntervalMs: 50,
    });
    if (!isDone || childShard === undefined) {
      io.err.write('stopped waiting, but the split continues\n');
      return exitCodes.interrupted;
    }
    const line = `shard ${shard} is split: it keeps ${formatArcRange(parentShard.arcStart, at)}, shard ${childShard.id} has ${formatArcRange(at, childShard.arcEnd)}\n`;
    await context.print({ shard, into: childShard.id, at, epoch }, line);
    return exitCodes.ok;
  },
});
