/** kvctl bucket index: creates or drops a secondary index, which `kvctl find` queries. */
import { RingraftError } from '../../../../base/index.js';
import {
  createUniqueIndex,
  runBucketCommand,
  shownBucket,
  type UniqueIndexCommand,
} from '../../../../client/admin/index.js';
import { exitCodes, json, startGauge, write } from '../../../terminal/index.js';
import { type Command, flag, optionalText, text } from '../../frame/command.js';
import type { Context } from '../../frame/context.js';
import { nameArgument } from '../../parts/bucket-settings.js';
import { warnOfTextInBucket } from '../../parts/text-numbers.js';

export const index: Command = {
  command: 'index <name> <as> [on]',
  describe: 'Create or drop a secondary index; it is built in the background, and kvctl find queries it',
  builder: (parser) =>
    nameArgument(parser)
      .positional('as', { type: 'string', describe: 'Index name' })
      .positional('on', {
        type: 'string',
        describe: "What to index: a JSON path such as '$.email', or a key segment such as key:2 (the second one)",
      })
      .option('unique', {
        type: 'boolean',
        describe: 'Enforce unique values; waits until the index is unique, or reports the duplicate keys',
      })
      .option('drop', { type: 'boolean', describe: 'Drop the index, keeping the data' })
      .example("$0 bucket index users email '$.email'", 'then: kvctl find -b users email=anna@example.org')
      .example("$0 bucket index users email '$.email' --unique", 'no two users can have the same email')
      .example("$0 bucket index orders sku '$.lines[*].sku'", 'index every element of an array')
      .example('$0 bucket index cities country key:1', 'index the first key segment: FR in FR/Paris or FR.Paris')
      .example('$0 bucket index users email --drop', 'drop the index; its space is freed in the background'),
  typedOnly: ['drop', 'unique'],
  async run(context, args) {
    const [name, indexName, path] = [text(args, 'name'), text(args, 'as'), optionalText(args, 'on')];
    const { io, timeoutMs } = context;
    const isDropped = flag(args, 'drop');
    if (isDropped === (path !== undefined)) {
      const message = isDropped
        ? '--drop cannot be combined with a path. Give only the bucket and the name of the index'
        : "a path is required, such as '$.email' or key:2. To remove the index, use --drop";
      throw new RingraftError('BAD_REQUEST', message);
    }
    const isUnique = flag(args, 'unique');
    if (isUnique && path !== undefined) return makeUnique(context, { name, index: indexName, on: path });
    if (isUnique)
      throw new RingraftError(
        'BAD_REQUEST',
        '--drop cannot be combined with --unique. --drop alone also removes a unique index',
      );
    const client = await context.connect();
    const order = path === undefined ? { op: 'dropIndex' as const } : { op: 'createIndex' as const, on: path };
    const request = { ...order, name, index: indexName };
    const { bucket, epoch } = await runBucketCommand(client, request, timeoutMs);
    const data = { cluster: context.cluster, epoch, bucket: shownBucket(bucket) };
    const line = isDropped
      ? `dropped index ${indexName} of bucket ${name} (epoch ${epoch})\n`
      : `index ${indexName} of bucket ${name} is being built; kvctl bucket info ${name} shows the progress (epoch ${epoch})\n`;
    await write(io.out, context.args.output === 'json' ? json(data) : line);
    if (path !== undefined) await warnOfTextInBucket(context, name, path);
    return exitCodes.ok;
  },
};

async function makeUnique(context: Context, order: UniqueIndexCommand): Promise<number> {
  const { io, timeoutMs, clock, signal } = context;
  const client = await context.connect();
  const gauge = startGauge(io, `index ${order.index}`, '%');
  const onProgress = (part: number, doing: string): void => gauge.show(Math.floor(100 * part), 100, doing);
  const made = await createUniqueIndex(client, order, { clock, signal, timeoutMs, onProgress }).finally(gauge.stop);
  if (made === undefined) return exitCodes.interrupted;
  const { bucket, epoch } = made;
  const data = { cluster: context.cluster, epoch, bucket: shownBucket(bucket) };
  const line = `index ${order.index} of bucket ${order.name} is unique (epoch ${epoch})\n`;
  await write(io.out, context.args.output === 'json' ? json(data) : line);
  await warnOfTextInBucket(context, order.name, order.on);
  return exitCodes.ok;
}
