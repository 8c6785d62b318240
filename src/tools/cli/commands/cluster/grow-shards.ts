/** kvctl cluster grow-shards: splits the widest shards until the cluster has the requested number. */
import { RingraftError } from '../../../../base/index.js';
import { counted, parseCount, parseDuration } from '../../../../base/text/index.js';
import { fetchMap, order, waitUntil } from '../../../../client/admin/index.js';
import {
  type ClusterMap,
  checkSplitLevel,
  maxShardCount,
  mirrorAgainstSplits,
} from '../../../../protocol/wire/index.js';
import { exitCodes, json, startGauge, write } from '../../../terminal/index.js';
import { type Command, optionalText, text } from '../../frame/command.js';

const ledShards = ({ shards }: ClusterMap): number => shards.filter(({ isSplitting }) => !isSplitting).length;

function checkCount(map: ClusterMap, count: number): void {
  const { length } = map.shards;
  if (count < length)
    throw new RingraftError(
      'BAD_REQUEST',
      `cannot reduce the number of shards from ${length} to ${count}: shards cannot be merged`,
    );
  if (count > length) checkSplitLevel(map);
}

export const growShards: Command = {
  command: 'grow-shards <count>',
  describe: 'Split shards until the cluster has the given number',
  builder: (parser) =>
    parser
      .positional('count', { type: 'string', describe: `Target number of shards, at most ${maxShardCount}` })
      .option('wait-timeout', {
        type: 'string',
        requiresArg: true,
        describe: 'Maximum time to wait [default: no limit]',
      })
      .example('$0 cluster grow-shards 64', 'with 16 shards, split each into four'),
  async run(context, args) {
    const count = parseCount(text(args, 'count'), 'the number of shards', 1);
    if (count > maxShardCount)
      throw new RingraftError('BAD_REQUEST', `the number of shards must be at most ${maxShardCount}, not ${count}`);
    const limit = optionalText(args, 'waitTimeout');
    const limitMs = limit === undefined ? undefined : parseDuration(limit);
    const { io, timeoutMs } = context;
    const client = await context.connect();
    let map = await fetchMap(client, timeoutMs);
    const before = map.shards.length;
    checkCount(map, count);
    if (count > before) await order(client, { op: 'settings', set: { minShards: count } }, timeoutMs);
    const gauge = startGauge(io, 'splitting', 'shards');
    const look = async (): Promise<boolean> => {
      map = await fetchMap(client, timeoutMs);
      gauge.show(Math.min(count, ledShards(map)), count, '');
      if (map.shards.length >= count) return ledShards(map) === map.shards.length;
      const mirror = mirrorAgainstSplits(map);
      if (mirror !== undefined) {
        const message = `splitting is paused because bucket ${mirror.name} is now a mirror. It continues once you promote or remove that bucket`;
        throw new RingraftError('CONFLICT', message, { happened: 'unknown' });
      }
      if ((map.settings.minShards ?? 0) >= count) return false;
      throw new RingraftError(
        'CONFLICT',
        `another command set minShards to ${map.settings.minShards}, so splitting stops early. Run this command again to continue`,
        {
          happened: 'unknown',
        },
      );
    };
    const unmet = () => `${ledShards(map)} of ${count} shards exist; splitting continues in the background`;
    const onSilence = (reason: string): void => gauge.show(ledShards(map), count, reason);
    const isDone = await waitUntil(context, { unmet, timeoutMs: limitMs, look, onSilence }).finally(() => gauge.stop());
    if (!isDone) {
      io.err.write('stopped waiting, but splitting continues. To stop it, run `kvctl cluster set minShards=0`\n');
      return exitCodes.interrupted;
    }
    const shards = map.shards.length;
    const line = `the cluster has ${counted(shards, 'shard')}${shards === before ? ' already' : `; it had ${before}`}\n`;
    await write(
      io.out,
      context.args.output === 'json' ? json({ cluster: map.cluster, shards, before, epoch: map.epoch }) : line,
    );
    return exitCodes.ok;
  },
};
