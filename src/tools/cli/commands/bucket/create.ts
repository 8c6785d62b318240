/** kvctl bucket create: creates a bucket, which is a separate key space. */
import { isRingraftError, RingraftError } from '../../../../base/index.js';
import { CallDeadline } from '../../../../protocol/calls/index.js';
import {
  type BucketKind,
  bucketKindOf,
  bucketKinds,
  bucketSettingList,
  type RequestedBucketSettings,
} from '../../../../protocol/wire/index.js';
import { createBucketIfMissing, runBucketCommand } from '../../../../router/admin-tasks/index.js';
import { choice, flag } from '../../frame/arguments.js';
import { defineCommand } from '../../frame/command.js';
import { bucketFields, bucketOperand, givenSettings, settingOptions } from '../../options/bucket-settings.js';

const singleServerWarning =
  'kvctl: this cluster has only one nats-server, so a client that cannot reach it can neither read nor write. ' +
  'To keep leaderless buckets available during a partition, run a nats-server beside each node\n';

/** Adds the settings that `--kind` stands for. Throws BAD_REQUEST if `--mode` contradicts them. */
function withKind(settings: RequestedBucketSettings, kind: BucketKind): RequestedBucketSettings {
  const { mode } = settings;
  if (mode !== undefined && (mode === 'leaderless') !== (kind === 'leaderless'))
    throw new RingraftError(
      'BAD_REQUEST',
      `--kind ${kind} cannot be combined with --mode ${mode}. Leave one of them out`,
    );
  if (kind === 'leaderless') return { ...settings, mode: kind };
  return kind === 'ordered' ? { ...settings, ordered: true } : settings;
}

/** The manager refuses a setting of another kind of bucket in the terms of its API. This rethrows that in the terms of kvctl. */
function rethrowWithKindAdvice(error: unknown, settings: RequestedBucketSettings): never {
  if (!isRingraftError(error, 'BAD_REQUEST')) throw error;
  for (const { name, flag: option, isLeaderless, needs } of bucketSettingList) {
    const isGiven = isLeaderless ? settings[name] !== undefined : needs === 'ordered' && Boolean(settings[name]);
    const requiredKind = isLeaderless ? 'leaderless' : 'ordered';
    if (isGiven && bucketKindOf(settings) !== requiredKind)
      throw new RingraftError('BAD_REQUEST', `--${option} requires --kind ${requiredKind}`, { cause: error });
  }
  throw error;
}

export const create = defineCommand({
  name: 'create',
  describe: 'Create a bucket; it is usable immediately',
  args: {
    name: bucketOperand,
    kind: choice(
      'sharded spreads the keys over all shards; ordered keeps them in one, with one sequence of revisions; leaderless accepts writes on both sides of a partition. Cannot be changed later',
      bucketKinds,
      { defaultDescription: '"sharded"', ignoresEnvironment: true },
    ),
    ...settingOptions,
    ifMissing: flag('Succeed if the bucket exists and has the given settings; other settings are not compared'),
  },
  examples: [
    ['kvctl bucket create sessions --ttl 1h', 'keys expire after an hour by default'],
    [
      'kvctl bucket create users --max-value 64KiB --cache-share 0.2',
      "limit the value size, and reserve a fifth of each node's cache",
    ],
    ['kvctl bucket create pages --max-bytes 1GiB --evict', 'a cache that evicts keys when it is full'],
    ['kvctl bucket create config --kind ordered --history 10', 'one order of all changes, as in JetStream KV'],
    ['kvctl bucket create likes --kind leaderless --merge counter', 'counters that stay writable during a partition'],
  ],
  async run(context, args) {
    const { name, kind } = args;
    const given = givenSettings(context, args);
    const settings = kind === undefined ? given : withKind(given, kind);
    const { timeoutMs } = context;
    const client = await context.connect();
    const rethrow = (error: unknown) => rethrowWithKindAdvice(error, settings);
    const ensureResult = args.ifMissing
      ? await createBucketIfMissing(client, name, settings, new CallDeadline(context.clock, timeoutMs)).catch(rethrow)
      : undefined;
    const { bucket, epoch } =
      ensureResult ??
      (await runBucketCommand(client, { op: 'createBucket', name, ...settings }, timeoutMs).catch(rethrow));
    const didExist = ensureResult?.isCreated === false;
    // No setting stands for `sharded`, so the comparison of the settings cannot find this difference.
    if (didExist && kind !== undefined && bucketKindOf(bucket) !== kind)
      throw new RingraftError('CONFLICT', `bucket ${name} already exists, and is ${bucketKindOf(bucket)}, not ${kind}`);
    const created = ensureResult && { created: ensureResult.isCreated };
    const data = { cluster: context.cluster, epoch, bucket: bucketFields(bucket), ...created };
    await context.printLine(data, didExist ? `bucket ${name} already exists` : `created bucket ${name}`);
    if (bucket.mode === 'leaderless' && client.admin.hasSingleServer) context.remark(singleServerWarning);
  },
});
