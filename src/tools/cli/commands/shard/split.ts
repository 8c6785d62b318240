/** kvctl shard split: turns the upper part of a shard's range into a new shard. */
import { notInClusterError } from '../../../../base/index.js';
import { parseNumericId } from '../../../../base/text/index.js';
import { fetchMap, runAdminCommand, waitUntil } from '../../../../client/admin/index.js';
import { allShards, defaultSplitPosition, type MapShard } from '../../../../protocol/wire/index.js';
import { exitCodes, json, write } from '../../../terminal/index.js';
import { type CliCommand, optionalStringArg, stringArg } from '../../frame/command.js';
import { formatArcRange, parsePosition } from '../../output/ring-arcs.js';

export const split: CliCommand = {
  command: 'split <shard>',
  describe: 'Split a shard in two; it stays available, and no data is moved',
  builder: (parser) =>
    parser
      .positional('shard', { type: 'string', describe: 'Shard id' })
      .option('at', {
        type: 'string',
        requiresArg: true,
        describe: 'First ring position of the new shard, in hex as `shard ls` prints it [default: the middle]',
      })
      .example('$0 shard split 7', 'the upper half gets the next free shard id')
      .example('$0 shard split 7 --at 6c000000', 'shard 7 keeps the range below that position'),
  async run(context, args) {
    const shard = parseNumericId(stringArg(args, 'shard'), 'the shard');
    const positionText = optionalStringArg(args, 'at');
    const requestedPosition = positionText === undefined ? undefined : parsePosition(positionText, '--at');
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
    await write(io.out, context.args.output === 'json' ? json({ shard, into: childShard.id, at, epoch }) : line);
    return exitCodes.ok;
  },
};
