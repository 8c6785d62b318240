/** kvctl hot: shows the hot keys and hot shards. */

import { formatCount } from '../../../../base/text/index.js';
import { bucketNameById, fetchTraffic } from '../../../../router/admin-tasks/index.js';
import { colorsFor, escapeToOneLine, table } from '../../../terminal/index.js';
import { hotSpotAdvice, type Rates, summarizeTraffic } from '../../diagnostics/hot-keys.js';
import { defineCommand } from '../../frame/command.js';
import type { Context } from '../../frame/context.js';
import { formatKeyCell } from '../../output/table-cells.js';

const maxListedKeys = 10;
const maxListedShards = 5;

const rateCells = ({ readsPerSecond, writesPerSecond }: Rates): readonly string[] =>
  [readsPerSecond, writesPerSecond].map((rate) => formatCount(Math.round(rate)));

const rateColumns = ['READS/S', 'WRITES/S'].map((name) => ({ name, right: true }));

async function run(context: Context): Promise<void> {
  const { io, timeoutMs } = context;
  context.warnOfBucketOption();
  const { map, nodes, silent } = await fetchTraffic(await context.connect(), timeoutMs);
  const traffic = summarizeTraffic(nodes);
  const formatKey = (key: Buffer): string => escapeToOneLine(formatKeyCell(context, key));
  const advice = hotSpotAdvice(traffic, map, formatKey);
  const keys = traffic.keys.map((item) => ({ ...item, bucket: bucketNameById(map, item.bucketId) }));
  const jsonKeys = keys.map(({ key, bucketId: _, ...rates }) => ({ key: context.keyText(key), ...rates }));
  const tags = traffic.tags.map(({ key, bucketId: _, ...rates }) => ({ tag: context.keyText(key), ...rates }));
  const colors = colorsFor(io.out, io.env);
  const keyRows = keys.slice(0, maxListedKeys).map((item) => [formatKey(item.key), item.bucket, ...rateCells(item)]);
  const shardRows = traffic.shards.slice(0, maxListedShards).map((item) => [String(item.shardId), ...rateCells(item)]);
  const sections = [
    keys.length === 0 ? 'no hot keys\n' : table([{ name: 'KEY' }, { name: 'BUCKET' }, ...rateColumns], keyRows, colors),
    '\n',
    table([{ name: 'SHARD' }, ...rateColumns], shardRows, colors),
    ...(advice.length === 0 ? [] : ['\n', ...advice.map((sentence) => `${sentence}\n`)]),
    ...(silent.length === 0 ? [] : [`\nno response from ${silent.join(', ')}, so these results may be incomplete\n`]),
  ];
  await context.print(
    { ...traffic, keys: jsonKeys, tags, advice, silent },
    traffic.shards.length === 0
      ? 'too little traffic in the last 30 seconds to find hot keys or shards\n'
      : sections.join(''),
  );
}

export const hot = defineCommand({
  name: 'hot',
  describe: 'Show hot keys and hot shards: over the last 30 seconds, with advice',
  run,
});
