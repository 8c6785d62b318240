/** kvctl shard split: turns the upper part of a shard's range into a new shard. */
import { notInCluster } from '../../../../base/index.js';
import { parseId } from '../../../../base/text/index.js';
import { fetchMap, order, waitUntil } from '../../../../client/admin/index.js';
import { allShards, type MapShard, middleOf } from '../../../../protocol/wire/index.js';
import { exitCodes, json, write } from '../../../terminal/index.js';
import { type Command, optionalText, text } from '../../frame/command.js';
import { arcRange, parsePosition } from '../../parts/arcs.js';

export const split: Command = {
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
    const shard = parseId(text(args, 'shard'), 'the shard');
    const position = optionalText(args, 'at');
    const given = position === undefined ? undefined : parsePosition(position, '--at');
    const { io, timeoutMs } = context;
    const client = await context.connect();
    const map = await fetchMap(client, timeoutMs);
    const whole = allShards(map).find(({ id }) => id === shard);
    if (whole === undefined) throw notInCluster(map.cluster, 'shard', shard);
    const at = given ?? middleOf(whole);
    const epoch = await order(client, { op: 'split', shard, at }, timeoutMs);
    let half: MapShard | undefined;
    const look = async (): Promise<boolean> => {
      half = (await fetchMap(client, timeoutMs)).shards.find(({ arcStart }) => arcStart === at);
      return half !== undefined && half.isSplitting !== true;
    };
    const unmet = () =>
      `the new half of shard ${shard} has no leader yet. The split continues once a majority of its replicas is up; see \`kvctl status\``;
    const isDone = await waitUntil(context, { unmet, timeoutMs, look, onSilence: () => {}, everyMs: 50 });
    if (!isDone || half === undefined) {
      io.err.write('stopped waiting, but the split continues\n');
      return exitCodes.interrupted;
    }
    const line = `shard ${shard} is split: it keeps ${arcRange(whole.arcStart, at)}, shard ${half.id} has ${arcRange(at, half.arcEnd)}\n`;
    await write(io.out, context.args.output === 'json' ? json({ shard, into: half.id, at, epoch }) : line);
    return exitCodes.ok;
  },
};
