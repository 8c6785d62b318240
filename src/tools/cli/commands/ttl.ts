/** kvctl ttl: prints the remaining TTL of a key. */

import { isRingraftError } from '../../../base/index.js';
import { formatAge } from '../../../base/text/index.js';
import { type KeyClient, withLifetimes } from '../../../client/core/index.js';
import { exitCodes, inOneLine, json, write } from '../../terminal/index.js';
import { type Command, text } from '../frame/command.js';
import type { Context } from '../frame/context.js';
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

const maxLeaseSearchMs = 1000;

/** Only a scan reports the lease of a key. It needs every shard, so its failure does not fail the command. */
async function withoutTtl(context: Context, client: KeyClient, key: Buffer): Promise<string> {
  const timeoutMs = Math.min(context.timeoutMs, maxLeaseSearchMs);
  const options = { prefix: key, limit: 1, keysOnly: true, withExpiry: true, [withLifetimes]: true, timeoutMs };
  try {
    for await (const { key: first, lease } of client.scan(context.args.bucket, options)) {
      if (lease !== undefined && first.equals(key))
        return `until the lease ${inOneLine(context.keyText(lease.name))} ends`;
    }
  } catch (error) {
    if (!isRingraftError(error)) throw error;
    context.warn(
      `the key has no TTL, but may be attached to a lease: ${inOneLine(error.message)}. Repeat the command to find out`,
    );
  }
  return 'for ever';
}

export const ttl: Command = advisedRead({
  command: 'ttl <key>',
  describe: 'Get the remaining TTL of a key',
  builder: (parser) =>
    withReadOptions(parser.positional('key', { type: 'string', describe: 'The key' }))
      .example('$0 ttl lock', 'print a duration, the lease of the key, or "for ever"')
      .example('$0 ttl lock -o raw', 'print milliseconds, or -1 if there is no TTL (also for a leased key)'),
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
    else if (ttlMs >= 0) await write(out, `${formatRemaining(ttlMs)}\n`);
    // A leaderless bucket has no leases.
    else await write(out, `${found.context === undefined ? await withoutTtl(context, client, key) : 'for ever'}\n`);
    return exitCodes.ok;
  },
});
