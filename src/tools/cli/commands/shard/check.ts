/** kvctl shard check: starts a consistency check of the replicas of shards, and waits for the result. */
import { notInCluster, type ShardId } from '../../../../base/index.js';
import { listed, parseDuration, parseId } from '../../../../base/text/index.js';
import {
  allShards,
  type ClusterMap,
  type MapShard,
  type ShardComparison,
  splitsLeaderless,
} from '../../../../protocol/wire/index.js';
import { type ComparisonKind, fetchComparisons } from '../../../health/index.js';
import { exitCodes, json, write } from '../../../terminal/index.js';
import { type Command, optionalText, texts } from '../../frame/command.js';
import { parserRules } from '../../frame/yargs.js';
import { compareShards } from '../../parts/compared-shards.js';
import { differenceText } from '../../parts/replica-differences.js';

/** Returns the named shards, or all shards if none is named. */
function shardsAsked(map: ClusterMap, asked: readonly number[]): readonly MapShard[] {
  const shards = allShards(map);
  const unknown = asked.find((id) => !shards.some((shard) => shard.id === id));
  if (unknown !== undefined) throw notInCluster(map.cluster, 'shard', unknown);
  return asked.length === 0 ? shards : shards.filter(({ id }) => asked.includes(id));
}

/** Returns the shards that hold leaderless data. The system shard holds none. */
const leaderlessAmong = (map: ClusterMap, shards: readonly MapShard[]): readonly MapShard[] =>
  map.buckets.some(({ merging, isRemoved }) => merging !== undefined && !isRemoved)
    ? shards.filter(({ id, split }) => id !== map.system.id && (split === undefined || splitsLeaderless(map)))
    : [];

const isEqual = ({ difference, missing }: ShardComparison): boolean =>
  difference === undefined && missing === undefined;

function summary(shards: readonly MapShard[], equal: number, isEach: boolean): string {
  if (equal < shards.length) return `the replicas of ${equal} of ${shards.length} shards match`;
  if (shards.every(({ replicas }) => replicas.length === 1))
    return 'each shard has only one replica, which was read without errors';
  if (isEach) return 'the replicas of every shard match';
  const names = shards.map(({ id }) => String(id));
  return `the replicas of ${names.length === 1 ? 'shard' : 'shards'} ${listed(names)} match`;
}

const problemsOf =
  (kind: ComparisonKind) =>
  ({ shardId, difference, missing }: ShardComparison): readonly string[] => {
    const what = kind === 'led' ? `shard ${shardId}` : `leaderless replicas of shard ${shardId}`;
    return [
      ...(difference === undefined ? [] : [`${what}: ${differenceText(difference, kind)}`]),
      ...(missing === undefined ? [] : [`${what}: ${listed(missing)} could not be compared`]),
    ];
  };

const copiesOf = ({ shardId: shard, agoMs, missing = [], difference }: ShardComparison) => ({
  shard,
  equal: difference === undefined,
  agoMs,
  missing,
  difference: difference ?? null,
});

const dataOf = (comparison: ShardComparison): object => {
  const { shard, equal, ...others } = copiesOf(comparison);
  return { shard, equal, index: comparison.index, ...others };
};

export const check: Command = {
  command: 'check [ids..]',
  describe: 'Check that the replicas of shards match (waits for the result; exit code 1 if any differ)',
  builder: (parser) =>
    parser
      // Without this, yargs keeps only the last positional argument.
      .parserConfiguration({ ...parserRules, 'duplicate-arguments-array': true })
      .positional('ids', { type: 'string', array: true, describe: 'Shard ids [default: all]' })
      .option('wait-timeout', {
        type: 'string',
        requiresArg: true,
        describe: 'Maximum time to wait [default: no limit]',
      })
      .example('$0 shard check', 'check all shards; every node reads its data incrementally')
      .example('$0 shard check 3 7 -o json', 'check two shards and print JSON'),
  async run(context, args) {
    const asked = texts(args, 'ids').map((id) => parseId(id, 'the shard'));
    const limit = optionalText(args, 'waitTimeout');
    const client = await context.connect();
    const { map } = await client.map(context.timeoutMs);
    const shards = shardsAsked(map, asked);
    const before = await fetchComparisons(client, map, context.timeoutMs);
    const copied = leaderlessAmong(map, shards);
    const isEachAware = before.unaware.length === 0;
    if (copied.length > 0 && !isEachAware) {
      const nodes = listed(before.unaware);
      context.io.err.write(`leaderless replicas are not compared. To include them, upgrade ${nodes}\n`);
    }
    const idsOf = (some: readonly MapShard[]): readonly ShardId[] => some.map(({ id }) => id);
    const wanted = { led: idsOf(shards), leaderless: isEachAware ? idsOf(copied) : [] };
    const limitMs = limit === undefined ? undefined : parseDuration(limit);
    const found = await compareShards(context, client, map, wanted, before, limitMs);
    if (found === undefined) {
      context.io.err.write(
        'stopped waiting, but the check continues. See `kvctl status` or `kvctl bucket info` for the results\n',
      );
      return exitCodes.interrupted;
    }
    const unequal = new Set(
      [...found.led, ...found.leaderless].filter((one) => !isEqual(one)).map((one) => one.shardId),
    );
    const equal = shards.length - unequal.size;
    const lines = [
      summary(shards, equal, asked.length === 0),
      ...found.led.flatMap(problemsOf('led')),
      ...found.leaderless.flatMap(problemsOf('leaderless')),
    ];
    const isJson = context.args.output === 'json';
    const data = {
      equal: equal === shards.length,
      shards: found.led.map(dataOf),
      leaderless: found.leaderless.map(copiesOf),
    };
    await write(context.io.out, isJson ? json(data) : lines.map((line) => `${line}\n`).join(''));
    return equal === shards.length ? exitCodes.ok : exitCodes.error;
  },
};
