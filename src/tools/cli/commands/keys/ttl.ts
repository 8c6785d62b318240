/** kvctl ttl: prints the remaining TTL of a key. */

import { isRingraftError } from '../../../../base/index.js';
import { formatAge } from '../../../../base/text/index.js';
import type { KeyClient } from '../../../../client/core/index.js';
import { escapeToOneLine, exitCodes } from '../../../terminal/index.js';
import { withReadAdvice } from '../../connection/without-majority.js';
import { operand } from '../../frame/arguments.js';
import { defineCommand } from '../../frame/command.js';
import type { Context } from '../../frame/context.js';
import { keyFields, metadataFields, reportKeyNotFound, warnIfStale } from '../../options/key-options.js';
import { parseReadOptions, requestFlags } from '../../options/request-flags.js';

const maxLeaseSearchMs = 1000;

/** Only a scan reports the lease of a key. It needs every shard, so its failure does not fail the command. */
async function describeKeyWithoutTtl(context: Context, client: KeyClient, key: Buffer): Promise<string> {
  const timeoutMs = Math.min(context.timeoutMs, maxLeaseSearchMs);
  const options = { prefix: key, limit: 1, keysOnly: true, withExpiry: true, timeoutMs };
  try {
    for await (const { key: firstKey, lease } of client.scan(context.args.bucket, options)) {
      if (lease !== undefined && firstKey.equals(key))
        return `until the lease ${escapeToOneLine(context.keyText(lease.name))} ends`;
    }
  } catch (error) {
    if (!isRingraftError(error)) throw error;
    return `no TTL, but possibly a lease, which could not be read: ${escapeToOneLine(error.message)}`;
  }
  return 'for ever';
}

export const ttl = defineCommand({
  name: 'ttl',
  describe: 'Get the remaining TTL of a key',
  takesData: true,
  onlyReads: true,
  args: { key: operand('The key'), ...requestFlags('ttl') },
  examples: [
    ['kvctl ttl lock', 'print a duration, the lease of the key, or "for ever"'],
    ['kvctl ttl lock -o raw', 'print milliseconds, or -1 if there is no TTL (also for a leased key)'],
  ],
  explainFailure: withReadAdvice,
  async run(context, args) {
    const key = context.parseKey(args.key);
    const client = await context.connectKeyClient();
    const metadata = await client.exists(context.args.bucket, key, parseReadOptions(context, args));
    if (metadata === undefined) return reportKeyNotFound(context, args.key);
    warnIfStale(context, metadata);
    const { expiresAtMs } = metadata;
    if (expiresAtMs !== undefined) await context.useClusterTime(key);
    const ttlMs = expiresAtMs === undefined ? -1 : Math.max(0, expiresAtMs - context.clock.wallMs());
    await context.print({ ...keyFields(key), ttlMs, ...metadataFields(metadata) }, async (format) => {
      if (format === 'raw') return `${ttlMs}\n`;
      if (ttlMs >= 0) return `${formatAge(ttlMs)}\n`;
      // A leaderless bucket has no leases.
      return `${metadata.context === undefined ? await describeKeyWithoutTtl(context, client, key) : 'for ever'}\n`;
    });
    return exitCodes.ok;
  },
});
