/** kvctl bucket index: creates or drops a secondary index, which `kvctl find` queries. */
import { RingraftError } from '../../../../base/index.js';
import { shellQuote } from '../../../../base/text/index.js';
import { createUniqueIndex, runBucketCommand, type UniqueIndexCommand } from '../../../../router/admin-tasks/index.js';
import { exitCodes, startProgressGauge } from '../../../terminal/index.js';
import { flag, operand, optionalOperand } from '../../frame/arguments.js';
import { defineCommand } from '../../frame/command.js';
import type { Context } from '../../frame/context.js';
import { bucketFields, bucketOperand } from '../../options/bucket-settings.js';
import { warnOfUnsuitablePath } from '../listing/index-type-warnings.js';

export const index = defineCommand({
  name: 'index',
  describe: 'Create or drop a secondary index; it is built in the background, and kvctl find queries it',
  args: {
    name: bucketOperand,
    as: operand('Index name'),
    on: optionalOperand(
      "What to index: a JSON path such as '$.email', or a key segment such as key:2 (the second one)",
    ),
    unique: flag('Enforce unique values; waits until the index is unique, or reports the duplicate keys', {
      ignoresEnvironment: true,
    }),
    drop: flag('Drop the index, keeping the data', { ignoresEnvironment: true }),
  },
  examples: [
    ["kvctl bucket index users email '$.email'", 'then: kvctl find -b users email=anna@example.org'],
    ["kvctl bucket index users email '$.email' --unique", 'no two users can have the same email'],
    ["kvctl bucket index orders sku '$.lines[*].sku'", 'index every element of an array'],
    ['kvctl bucket index cities country key:1', 'index the first key segment: FR in FR/Paris or FR.Paris'],
    ['kvctl bucket index users email --drop', 'drop the index; its space is freed in the background'],
  ],
  async run(context, args) {
    const { name, as: indexName, on: path } = args;
    const { timeoutMs } = context;
    const isDrop = args.drop;
    if (!isDrop && path === undefined && /^(\$|key:\d)/.test(indexName)) {
      const names = context.isOnCommandLine('bucket') ? [context.args.bucket, name] : ['BUCKET', 'INDEX'];
      const command = `kvctl bucket index ${[...names, indexName].map(shellQuote).join(' ')}`;
      throw new RingraftError(
        'BAD_REQUEST',
        `the bucket and the index name must precede the path, as in \`${command}\``,
      );
    }
    if (isDrop === (path !== undefined)) {
      const message = isDrop
        ? '--drop cannot be combined with a path. Give only the bucket and the name of the index'
        : "a path is required, such as '$.email' or key:2. To remove the index, use --drop";
      throw new RingraftError('BAD_REQUEST', message);
    }
    const isUnique = args.unique;
    if (isUnique && path !== undefined) return buildUniqueIndex(context, { name, index: indexName, on: path });
    if (isUnique)
      throw new RingraftError(
        'BAD_REQUEST',
        '--drop cannot be combined with --unique. --drop alone also removes a unique index',
      );
    const client = await context.connect();
    const command = path === undefined ? { op: 'dropIndex' as const } : { op: 'createIndex' as const, on: path };
    const request = { ...command, name, index: indexName };
    const { bucket, epoch } = await runBucketCommand(client, request, timeoutMs);
    const data = { cluster: context.cluster, epoch, bucket: bucketFields(bucket) };
    const line = isDrop
      ? `dropped index ${indexName} of bucket ${name}`
      : `index ${indexName} of bucket ${name} is being built; kvctl bucket info ${name} shows the progress`;
    await context.printLine(data, line);
    if (path !== undefined) await warnOfUnsuitablePath(context, name, path);
    return exitCodes.ok;
  },
});

async function buildUniqueIndex(context: Context, command: UniqueIndexCommand): Promise<number> {
  const { io, timeoutMs, clock, signal } = context;
  const client = await context.connect();
  const gauge = startProgressGauge(io, `index ${command.index}`, '%');
  const onProgress = (fraction: number, activity: string): void =>
    gauge.show(Math.floor(100 * fraction), 100, activity);
  const result = await createUniqueIndex(client, command, { clock, signal, timeoutMs, onProgress }).finally(gauge.stop);
  if (result === undefined) return exitCodes.interrupted;
  const { bucket, epoch } = result;
  const data = { cluster: context.cluster, epoch, bucket: bucketFields(bucket) };
  const line = `index ${command.index} of bucket ${command.name} is unique`;
  await context.printLine(data, line);
  await warnOfUnsuitablePath(context, command.name, command.on);
  return exitCodes.ok;
}
