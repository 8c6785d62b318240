/** kvctl ttl: prints the remaining TTL of a key. */

import { formatAge } from '../../../base/text/index.js';
import { exitCodes, json, write } from '../../terminal/index.js';
import { type Command, text } from '../frame/command.js';
import {
  factFields,
  keyFields,
  readOptions,
  reportMissing,
  warnIfStale,
  withReadOptions,
} from '../parts/key-options.js';
import { typedMerging } from '../parts/merging-options.js';
import { advisedRead } from '../parts/without-majority.js';

const units = [
  ['d', 86_400_000],
  ['h', 3_600_000],
  ['m', 60_000],
  ['s', 1000],
] as const;

/** Rounds to two units, so that a TTL of two hours is not shown as one hour a moment after it was set. */
function formatRemaining(ms: number): string {
  const largest = units.findIndex(([, size]) => ms >= size);
  const step = units[largest + 1]?.[1];
  if (largest < 0 || step === undefined) return formatAge(ms);
  const rounded = Math.round(ms / step) * step;
  const amounts = units.map(([unit, size], at) => [
    Math.floor((rounded % (units[at - 1]?.[1] ?? Infinity)) / size),
    unit,
  ]);
  return amounts
    .filter(([amount]) => amount !== 0)
    .flat()
    .join(' ');
}

export const ttl: Command = advisedRead({
  command: 'ttl <key>',
  describe: 'Get the remaining TTL of a key',
  builder: (parser) =>
    withReadOptions(parser.positional('key', { type: 'string', describe: 'The key' }))
      .example('$0 ttl lock', 'print a duration, or "for ever" if there is no TTL')
      .example('$0 ttl lock -o raw', 'print milliseconds, or -1 if there is no TTL'),
  typedOnly: typedMerging,
  async run(context, args) {
    const key = context.key(text(args, 'key'));
    const client = await context.connectKeys();
    const found = await client.exists(context.args.bucket, key, readOptions(context, args));
    if (found === undefined) return reportMissing(context, text(args, 'key'));
    warnIfStale(context, found);
    const { expiresAtMs } = found;
    const ttlMs = expiresAtMs === undefined ? -1 : Math.max(0, expiresAtMs - context.clock.wallMs());
    const { out } = context.io;
    if (context.args.output === 'json') await write(out, json({ ...keyFields(key), ttlMs, ...factFields(found) }));
    else if (context.args.output === 'raw') await write(out, `${ttlMs}\n`);
    else await write(out, ttlMs < 0 ? 'for ever\n' : `${formatRemaining(ttlMs)}\n`);
    return exitCodes.ok;
  },
});
