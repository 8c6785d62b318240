/** kvctl shard check: starts a consistency check of the replicas of shards, and waits for the result. */
import { notInClusterError, type ShardId } from '../../../../base/index.js';
import { formatList, parseNumericId } from '../../../../base/text/index.js';
import {
  allShards,
  type ClusterMap,
  type MapShard,
  type ShardComparison,
  supportsLeaderlessSplits,
} from '../../../../protocol/wire/index.js';
import { type ComparisonKind, fetchComparisons } from '../../../health/index.js';
import { exitCodes } from '../../../terminal/index.js';
import { differenceText } from '../../diagnostics/replica-differences.js';
import { operands, option } from '../../frame/arguments.js';
import { defineCommand } from '../../frame/command.js';
import { durationMs } from '../../options/parsers.js';
import { compareShards } from './shard-comparison.js';

/** Returns the named shards, or all shards if none is named. */
function selectShards(map: ClusterMap, requestedIds: readonly number[]): readonly MapShard[] {
  const shards = allShards(map);
  const unknownId = requestedIds.find((id) => !shards.some((shard) => shard.id === id));
  if (unknownId !== undefined) throw notInClusterError(map.cluster, 'shard', unknownId);
  return requestedIds.length === 0 ? shards : shards.filter(({ id }) => requestedIds.includes(id));
}

/** Returns the shards that hold leaderless data. The system shard holds none. */
const shardsWithLeaderlessData = (map: ClusterMap, shards: readonly MapShard[]): readonly MapShard[] =>
  map.buckets.some(({ merging, isRemoved }) => merging !== undefined && !isRemoved)
    ? shards.filter(({ id, split }) => id !== map.system.id && (split === undefined || supportsLeaderlessSplits(map)))
    : [];

const doReplicasMatch = ({ difference, missing }: ShardComparison): boolean =>
  difference === undefined && missing === undefined;

function summaryLine(shards: readonly MapShard[], equalCount: number, isAllShards: boolean): string {
  if (equalCount < shards.length) return `the replicas of ${equalCount} of ${shards.length} shards match`;
  if (shards.every(({ replicas }) => replicas.length === 1))
    return 'each shard has only one replica, which was read without errors';
  if (isAllShards) return 'the replicas of every shard match';
  const names = shards.map(({ id }) => String(id));
  return `the replicas of ${names.length === 1 ? 'shard' : 'shards'} ${formatList(names)} match`;
}

const problemsOf =
  (kind: ComparisonKind) =>
  ({ shardId, difference, missing }: ShardComparison): readonly string[] => {
    const subject = kind === 'led' ? `shard ${shardId}` : `leaderless replicas of shard ${shardId}`;
    return [
      ...(difference === undefined ? [] : [`${subject}: ${differenceText(difference, kind)}`]),
      ...(missing === undefined ? [] : [`${subject}: ${formatList(missing)} could not be compared`]),
    ];
  };

const comparisonFields = ({ shardId: shard, agoMs, missing = [], difference }: ShardComparison) => ({
  shard,
  equal: difference === undefined,
  agoMs,
  missing,
  difference: difference ?? null,
});

const raftComparisonFields = (comparison: ShardComparison): object => {
  const { shard, equal, ...otherFields } = comparisonFields(comparison);
  return { shard, equal, index: comparison.index, ...otherFields };
};

export const check = defineCommand({
  name: 'check',
  describe: 'Check that the replicas of shards match (waits for the result; exit code 1 if any differ)',
  args: {
    ids: operands('Shard ids [default: all]'),
    waitTimeout: option('Maximum time to wait [default: no limit]', { parse: durationMs }),
  },
  examples: [
    ['kvctl shard check', 'check all shards; every node reads its data incrementally'],
    ['kvctl shard check 3 7 -o json', 'check two shards and print JSON'],
  ],
  async run(context, args) {
    const requestedIds = args.ids.map((id) => parseNumericId(id, 'the shard'));
    const client = await context.connect();
    const { map } = await client.map(context.timeoutMs);
    const shards = selectShards(map, requestedIds);
    const previousComparisons = await fetchComparisons(client, map, context.timeoutMs);
    const leaderlessShards = shardsWithLeaderlessData(map, shards);
    const idsOf = (selectedShards: readonly MapShard[]): readonly ShardId[] => selectedShards.map(({ id }) => id);
    const shardsToCompare = { led: idsOf(shards), leaderless: idsOf(leaderlessShards) };
    const waitTimeoutMs = args.waitTimeout;
    const comparisons = await compareShards(context, client, map, shardsToCompare, previousComparisons, waitTimeoutMs);
    if (comparisons === undefined) {
      context.io.err.write(
        'stopped waiting, but the check continues. See `kvctl status` or `kvctl bucket info` for the results\n',
      );
      return exitCodes.interrupted;
    }
    const unequalShardIds = new Set(
      [...comparisons.led, ...comparisons.leaderless]
        .filter((comparison) => !doReplicasMatch(comparison))
        .map((comparison) => comparison.shardId),
    );
    const equal = shards.length - unequalShardIds.size;
    const lines = [
      summaryLine(shards, equal, requestedIds.length === 0),
      ...comparisons.led.flatMap(problemsOf('led')),
      ...comparisons.leaderless.flatMap(problemsOf('leaderless')),
    ];
    const data = {
      equal: equal === shards.length,
      shards: comparisons.led.map(raftComparisonFields),
      leaderless: comparisons.leaderless.map(comparisonFields),
    };
    await context.print(data, lines.map((line) => `${line}\n`).join(''));
    return equal === shards.length ? exitCodes.ok : exitCodes.error;
  },
});
