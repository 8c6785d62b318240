/** kvctl hot: shows the hot keys and hot shards. */

import { formatCount } from '../../../base/text/index.js';
import { askTraffic, bucketNameIn } from '../../../client/admin/index.js';
import { colorsFor, exitCodes, inOneLine, json, table, write } from '../../terminal/index.js';
import type { Command } from '../frame/command.js';
import type { Context } from '../frame/context.js';
import { adviceOn, type Rates, trafficOf } from '../parts/hot-keys.js';

const maxKeys = 10;
const maxShards = 5;

const ratesIn = ({ readsPerSecond, writesPerSecond }: Rates): readonly string[] =>
  [readsPerSecond, writesPerSecond].map((rate) => formatCount(Math.round(rate)));

const rateColumns = ['READS/S', 'WRITES/S'].map((name) => ({ name, right: true }));

async function run(context: Context): Promise<number> {
  const { io, args, timeoutMs } = context;
  context.warnOfBucketOption();
  const { map, nodes, silent } = await askTraffic(await context.connect(), timeoutMs);
  const traffic = trafficOf(nodes);
  const shown = (key: Buffer): string => inOneLine(context.keyText(key));
  const advice = adviceOn(traffic, map, shown);
  const keys = traffic.keys.map((one) => ({ ...one, bucket: bucketNameIn(map, one.bucketId) }));
  if (args.output === 'json') {
    const shownKeys = keys.map(({ key, bucketId: _, ...rest }) => ({ key: context.keyText(key), ...rest }));
    const tags = traffic.tags.map(({ key, bucketId: _, ...rest }) => ({ tag: context.keyText(key), ...rest }));
    await write(io.out, json({ ...traffic, keys: shownKeys, tags, advice, silent }));
    return exitCodes.ok;
  }
  if (traffic.shards.length === 0) {
    await write(io.out, 'too little traffic in the last 30 seconds to find hot keys or shards\n');
    return exitCodes.ok;
  }
  const colors = colorsFor(io.out, io.env);
  const keyRows = keys.slice(0, maxKeys).map((one) => [shown(one.key), one.bucket, ...ratesIn(one)]);
  const shardRows = traffic.shards.slice(0, maxShards).map((one) => [String(one.shardId), ...ratesIn(one)]);
  const parts = [
    keys.length === 0 ? 'no hot keys\n' : table([{ name: 'KEY' }, { name: 'BUCKET' }, ...rateColumns], keyRows, colors),
    '\n',
    table([{ name: 'SHARD' }, ...rateColumns], shardRows, colors),
    ...(advice.length === 0 ? [] : ['\n', ...advice.map((sentence) => `${sentence}\n`)]),
    ...(silent.length === 0 ? [] : [`\nno response from ${silent.join(', ')}, so these results may be incomplete\n`]),
  ];
  await write(io.out, parts.join(''));
  return exitCodes.ok;
}

export const hot: Command = {
  command: 'hot',
  describe: 'Show hot keys and hot shards: over the last 30 seconds, with advice',
  run,
};
