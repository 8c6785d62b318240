/** kvctl slow: the slow log. Shows the slowest operations of the last hour, with the time spent in each step. */

import { formatTime, parseCount } from '../../../base/text/index.js';
import { askTraffic, bucketNameIn, mainStepsOf, slowestOf } from '../../../client/admin/index.js';
import { nameOfKind } from '../../../protocol/operations/index.js';
import type { SlowOperation } from '../../../protocol/wire/index.js';
import { colorsFor, exitCodes, inOneLine, json, table, write } from '../../terminal/index.js';
import { type Command, text } from '../frame/command.js';
import type { Context } from '../frame/context.js';

const milliseconds = (ms: number): string => `${ms < 10 ? ms.toFixed(1) : Math.round(ms)} ms`;

const stepsOf = (operation: SlowOperation): string =>
  mainStepsOf(operation)
    .map(({ ms, text }) => `${milliseconds(ms)} ${text}`)
    .join(', ');

async function run(context: Context): Promise<number> {
  const { io, args, timeoutMs } = context;
  const limit = parseCount(text(args, 'limit'), '--limit');
  context.warnOfBucketOption();
  const { map, nodes, silent } = await askTraffic(await context.connect(), timeoutMs);
  const slowest = slowestOf(nodes, limit).map(({ key, ...one }) => ({
    ...one,
    key: context.keyText(Buffer.from(key, 'base64')),
    operation: nameOfKind(one.kind),
    bucket: bucketNameIn(map, one.bucketId),
  }));
  if (args.output === 'json') {
    await write(io.out, json({ slow: slowest.map(({ kind: _kind, bucketId: _id, ...shown }) => shown), silent }));
    return exitCodes.ok;
  }
  const names = ['TOOK', 'WHEN', 'WHAT', 'KEY', 'BUCKET', 'SHARD', 'NODE', 'WHERE THE TIME WENT'];
  const cells = slowest.map((one) => [
    milliseconds(one.tookMs),
    formatTime(one.atMs),
    one.operation,
    inOneLine(one.key),
    one.bucket,
    String(one.shardId),
    one.node,
    stepsOf(one),
  ]);
  const columns = names.map((name) => ({ name, right: name === 'TOOK' }));
  await write(
    io.out,
    cells.length === 0
      ? 'no operations were recorded in the last hour\n'
      : table(columns, cells, colorsFor(io.out, io.env)),
  );
  if (silent.length > 0)
    io.err.write(`kvctl: no response from ${silent.join(', ')}, so these results may be incomplete\n`);
  return exitCodes.ok;
}

export const slow: Command = {
  command: 'slow',
  describe: 'Show the slowest operations of the last hour: with the time spent in each step',
  builder: (parser) => parser.option('limit', { type: 'string', default: '20', describe: 'Maximum number of results' }),
  run,
};
