/** kvctl lease grant: creates a lease. */

import { isRingraftError, RingraftError } from '../../../../base/index.js';
import { parseDuration, shellQuote } from '../../../../base/text/index.js';
import { placementBytes } from '../../../../protocol/ring/index.js';
import { exitCodes, json, write } from '../../../terminal/index.js';
import { lookUpBucket } from '../../connection/bucket-lookup.js';
import { type CliCommand, stringArg } from '../../frame/command.js';
import type { Context } from '../../frame/context.js';
import { keyFields } from '../../options/key-options.js';

/** If a sharded bucket has refused a name without a hash tag, returns an error that shows the command with one. */
async function withTagAdvice(context: Context, name: Buffer, ttl: string, error: unknown): Promise<unknown> {
  if (!isRingraftError(error, 'BAD_REQUEST') || placementBytes(name).length < name.length) return error;
  // A failure here must not hide the original error.
  const bucket = (await lookUpBucket(context, context.args.bucket, name).catch(() => undefined))?.bucket;
  if (bucket === undefined || bucket.ordered === true || bucket.merging !== undefined) return error;
  const taggedName = context.keyText(Buffer.concat([Buffer.from('{'), name, Buffer.from('}')]));
  const bucketOption = context.isOnCommandLine('bucket') ? ` -b ${bucket.name}` : '';
  const problem =
    'a lease name must contain a hash tag in braces, and the keys attached to the lease must have the same tag';
  const command = `kvctl lease grant ${shellQuote(taggedName)} ${shellQuote(ttl)}${bucketOption}`;
  return new RingraftError('BAD_REQUEST', `${problem}. For example: ${command}`, { cause: error });
}

export const grant: CliCommand = {
  command: 'grant <name> <ttl>',
  describe: 'Create a lease; it expires unless it is renewed within its TTL',
  builder: (parser) =>
    parser
      .positional('name', {
        type: 'string',
        describe: 'Lease name; in a sharded bucket it needs a {tag}, which the attached keys must have too',
      })
      .positional('ttl', { type: 'string', describe: 'TTL of the lease (10s, 5m)' })
      .example(
        "$0 lease grant '{mail}/worker' 30s",
        "then: kvctl put '{mail}/address' 10.0.0.7 --lease '{mail}/worker'",
      ),
  async run(context, args) {
    const name = context.parseKey(stringArg(args, 'name'));
    const client = await context.connectKeyClient();
    const { bucket } = context.args;
    const ttl = stringArg(args, 'ttl');
    const { revision } = await client
      .grant(bucket, name, parseDuration(ttl), { timeoutMs: context.timeoutMs })
      .catch(async (error: unknown) => {
        throw await withTagAdvice(context, name, ttl, error);
      });
    const isJson = context.args.output === 'json';
    await write(context.io.out, isJson ? json({ ...keyFields(name), revision }) : `revision ${revision}\n`);
    return exitCodes.ok;
  },
};
