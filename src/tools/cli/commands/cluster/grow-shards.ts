/** kvctl cluster grow-shards: splits the widest shards until the cluster has the requested number. */
import { RingraftError } from '../../../../base/index.js';
import { parseCount, pluralize } from '../../../../base/text/index.js';
import { type ClusterMap, maxShardCount } from '../../../../protocol/wire/index.js';
import { fetchMap, runAdminCommand, waitUntil } from '../../../../router/admin-tasks/index.js';
import { exitCodes, startProgressGauge } from '../../../terminal/index.js';
import { operand, option } from '../../frame/arguments.js';
import { defineCommand } from '../../frame/command.js';
import { durationMs } from '../../options/parsers.js';

const countReadyShards = ({ shards }: ClusterMap): number => shards.filter(({ isSplitting }) => !isSplitting).length;

function parseShardCount(text: string): number {
  const count = parseCount(text, 'the number of shards', 1);
  if (count <= maxShardCount) return count;
  throw new RingraftError('BAD_REQUEST', `the number of shards must be at most ${maxShardCount}, not ${count}`);
}

function checkShardCount(map: ClusterMap, targetCount: number): void {
  const { length } = map.shards;
  if (targetCount < length)
    throw new RingraftError(
      'BAD_REQUEST',
      `cannot reduce the number of shards from ${length} to ${targetCount}: shards cannot be merged`,
    );
}

export const growShards = defineCommand({
  name: 'grow-shards',
  describe: 'Split shards until the cluster has the given number',
  args: {
    count: operand(`Target number of shards, at most ${maxShardCount}`, { parse: parseShardCount }),
    waitTimeout: option('Maximum time to wait [default: no limit]', { parse: durationMs }),
  },
  examples: [['kvctl cluster grow-shards 64', 'with 16 shards, split each into four']],
  async run(context, args) {
    const { count: targetCount, waitTimeout: waitTimeoutMs } = args;
    const { io, timeoutMs } = context;
    const client = await context.connect();
    let map = await fetchMap(client, timeoutMs);
    const before = map.shards.length;
    checkShardCount(map, targetCount);
    if (targetCount > before)
      await runAdminCommand(client, { op: 'settings', set: { minShards: targetCount } }, timeoutMs);
    const gauge = startProgressGauge(io, 'splitting', 'shards');
    const poll = async (): Promise<boolean> => {
      map = await fetchMap(client, timeoutMs);
      gauge.show(Math.min(targetCount, countReadyShards(map)), targetCount, '');
      if (map.shards.length >= targetCount) return countReadyShards(map) === map.shards.length;
      if ((map.settings.minShards ?? 0) >= targetCount) return false;
      throw new RingraftError(
        'CONFLICT',
        `another command set minShards to ${map.settings.minShards}, so splitting stops early. Run this command again to continue`,
        {
          happened: 'unknown',
        },
      );
    };
    const timeoutMessage = () =>
      `${countReadyShards(map)} of ${targetCount} shards exist; splitting continues in the background`;
    const onNoResponse = (reason: string): void => gauge.show(countReadyShards(map), targetCount, reason);
    const isDone = await waitUntil(context, {
      describeUnmet: timeoutMessage,
      timeoutMs: waitTimeoutMs,
      poll,
      onTransientError: onNoResponse,
    }).finally(() => gauge.stop());
    if (!isDone) {
      io.err.write('stopped waiting, but splitting continues. To stop it, run `kvctl cluster set minShards=0`\n');
      return exitCodes.interrupted;
    }
    const shards = map.shards.length;
    const line = `the cluster has ${pluralize(shards, 'shard')}${shards === before ? ' already' : `; it had ${before}`}\n`;
    await context.print({ cluster: map.cluster, shards, before, epoch: map.epoch }, line);
    return exitCodes.ok;
  },
});
