/** kvctl slow: the slow log. Shows the slowest operations of the last hour, with the time spent in each step. */

import { formatTime } from '../../../../base/text/index.js';
import { operationNameOf } from '../../../../protocol/operations/index.js';
import type { SlowOperation } from '../../../../protocol/wire/index.js';
import { bucketNameById, fetchTraffic, mainStepsOf, slowestOf } from '../../../../router/admin-tasks/index.js';
import { escapeToOneLine } from '../../../terminal/index.js';
import { option } from '../../frame/arguments.js';
import { defineCommand } from '../../frame/command.js';
import type { Context } from '../../frame/context.js';
import { countFrom } from '../../options/parsers.js';
import { formatKeyCell } from '../../output/table-cells.js';

const formatMs = (ms: number): string => `${ms < 10 ? ms.toFixed(1) : Math.round(ms)} ms`;

const stepsText = (operation: SlowOperation): string =>
  mainStepsOf(operation)
    .map(({ ms, text }) => `${formatMs(ms)} ${text}`)
    .join(', ');

async function run(context: Context, { limit }: { readonly limit: number }): Promise<void> {
  const { timeoutMs } = context;
  context.warnOfBucketOption();
  const { map, nodes, silent } = await fetchTraffic(await context.connect(), timeoutMs);
  const slowest = slowestOf(nodes, limit).map(({ key, ...slowOperation }) => ({
    ...slowOperation,
    key: formatKeyCell(context, Buffer.from(key, 'base64')),
    operation: operationNameOf(slowOperation.kind),
    bucket: bucketNameById(map, slowOperation.bucketId),
  }));
  const columnNames = ['TOOK', 'WHEN', 'WHAT', 'KEY', 'BUCKET', 'SHARD', 'NODE', 'WHERE THE TIME WENT'];
  const rows = slowest.map((slowOperation) => [
    formatMs(slowOperation.tookMs),
    formatTime(slowOperation.atMs),
    slowOperation.operation,
    escapeToOneLine(slowOperation.key),
    slowOperation.bucket,
    String(slowOperation.shardId),
    slowOperation.node,
    stepsText(slowOperation),
  ]);
  const columns = columnNames.map((name) => ({ name, right: name === 'TOOK' }));
  await context.print(
    { slow: slowest.map(({ kind: _kind, bucketId: _id, ...jsonFields }) => jsonFields), silent },
    rows.length === 0 ? 'no operations were recorded in the last hour\n' : context.table(columns, rows),
  );
  if (silent.length > 0)
    context.remark(`kvctl: no response from ${silent.join(', ')}, so these results may be incomplete\n`);
}

export const slow = defineCommand({
  name: 'slow',
  describe: 'Show the slowest operations of the last hour: with the time spent in each step',
  args: { limit: option('Maximum number of results', { default: '20', parse: countFrom(0) }) },
  run,
});
