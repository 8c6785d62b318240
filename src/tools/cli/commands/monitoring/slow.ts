/** kvctl slow: the slow log. Shows the slowest operations of the last hour, with the time spent in each step. */

import { formatTime, parseCount } from '../../../../base/text/index.js';
import { bucketNameById, fetchTraffic, mainStepsOf, slowestOf } from '../../../../client/admin/index.js';
import { operationNameOf } from '../../../../protocol/operations/index.js';
import type { SlowOperation } from '../../../../protocol/wire/index.js';
import { colorsFor, escapeToOneLine, exitCodes, json, table, write } from '../../../terminal/index.js';
import { type CliCommand, stringArg } from '../../frame/command.js';
import type { Context } from '../../frame/context.js';

const formatMs = (ms: number): string => `${ms < 10 ? ms.toFixed(1) : Math.round(ms)} ms`;

const stepsText = (operation: SlowOperation): string =>
  mainStepsOf(operation)
    .map(({ ms, text }) => `${formatMs(ms)} ${text}`)
    .join(', ');

async function run(context: Context): Promise<number> {
  const { io, args, timeoutMs } = context;
  const limit = parseCount(stringArg(args, 'limit'), '--limit');
  context.warnOfBucketOption();
  const { map, nodes, silent } = await fetchTraffic(await context.connect(), timeoutMs);
  const slowest = slowestOf(nodes, limit).map(({ key, ...slowOperation }) => ({
    ...slowOperation,
    key: context.keyText(Buffer.from(key, 'base64')),
    operation: operationNameOf(slowOperation.kind),
    bucket: bucketNameById(map, slowOperation.bucketId),
  }));
  if (args.output === 'json') {
    await write(
      io.out,
      json({ slow: slowest.map(({ kind: _kind, bucketId: _id, ...jsonFields }) => jsonFields), silent }),
    );
    return exitCodes.ok;
  }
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
  await write(
    io.out,
    rows.length === 0
      ? 'no operations were recorded in the last hour\n'
      : table(columns, rows, colorsFor(io.out, io.env)),
  );
  if (silent.length > 0)
    io.err.write(`kvctl: no response from ${silent.join(', ')}, so these results may be incomplete\n`);
  return exitCodes.ok;
}

export const slow: CliCommand = {
  command: 'slow',
  describe: 'Show the slowest operations of the last hour: with the time spent in each step',
  builder: (parser) => parser.option('limit', { type: 'string', default: '20', describe: 'Maximum number of results' }),
  run,
};
