/** kvctl bucket: `ls`, `config` and `rm`, and the list of all subcommands in help order. */
import { fetchBucket, runBucketCommand } from '../../../router/admin-tasks/index.js';
import { exitCodes } from '../../terminal/index.js';
import { fetchMapWithFallback } from '../connection/without-majority.js';
import { flag } from '../frame/arguments.js';
import { defineCommand } from '../frame/command.js';
import { askConfirmation } from '../frame/confirm.js';
import { bucketFields, bucketOperand, bucketTable, givenSettings, settingOptions } from '../options/bucket-settings.js';
import { printBucket, showBucket } from './bucket/bucket-details.js';
import { create } from './bucket/create.js';
import { index } from './bucket/index.js';
import { info } from './bucket/info.js';

const ls = defineCommand({
  name: 'ls',
  aliases: ['list'],
  describe: 'List buckets and their settings',
  examples: [['kvctl bucket ls -o json', 'print JSON']],
  async run(context) {
    const client = await context.connect();
    const { epoch, buckets: allBuckets } = await fetchMapWithFallback(context, client);
    const buckets = allBuckets.filter(({ isRemoved }) => !isRemoved);
    const { columns, rows } = bucketTable(buckets);
    await context.print(
      { cluster: context.cluster, epoch, buckets: buckets.map(bucketFields) },
      context.table(columns, rows),
    );
  },
});

const config = defineCommand({
  name: 'config',
  aliases: ['set'],
  describe: 'Change the settings of a bucket; works while it is in use. Without options, show them',
  args: { name: bucketOperand, ...settingOptions },
  examples: [
    ['kvctl bucket config sessions --ttl 30m', 'set the default TTL for future writes'],
    ['kvctl bucket config users --max-value 0 --cache-share 0', 'reset both settings to their defaults'],
    ['kvctl bucket config carts -W 3 -R 1 --strict', 'set the quorums of a leaderless bucket'],
  ],
  async run(context, args) {
    const { name } = args;
    const settings = givenSettings(context, args);
    if (Object.keys(settings).length === 0) return showBucket(context, name);
    const client = await context.connect();
    const request = { op: 'configureBucket', name, ...settings } as const;
    const { bucket, epoch } = await runBucketCommand(client, request, context.timeoutMs);
    await printBucket(context, bucket, epoch);
  },
});

const rm = defineCommand({
  name: 'rm',
  aliases: ['remove'],
  describe: 'Permanently delete a bucket and its data',
  args: { name: bucketOperand, yes: flag('Do not ask for confirmation', { alias: 'y' }) },
  examples: [['kvctl bucket rm sessions --yes', 'the name can be reused, but the data is gone']],
  async run(context, args) {
    const { name } = args;
    const { io, timeoutMs } = context;
    const client = await context.connect();
    if (!args.yes) {
      // Throws for a missing bucket, before the user is asked about it.
      await fetchBucket(client, context.cluster, name, timeoutMs);
      if (!(await askConfirmation(io, `permanently delete bucket ${name} and all its data`))) {
        io.err.write('nothing was removed\n');
        return io.signal.aborted ? exitCodes.interrupted : exitCodes.error;
      }
    }
    const { bucket, epoch } = await runBucketCommand(client, { op: 'removeBucket', name }, timeoutMs);
    const data = { cluster: context.cluster, epoch, name, id: bucket.id, removed: true };
    await context.printLine(data, `removed bucket ${name}`);
    return exitCodes.ok;
  },
});

export const bucket = defineCommand({
  name: 'bucket',
  describe: 'Create, list, configure and delete buckets',
  takesData: true,
  subcommands: [ls, info, create, config, index, rm],
});
