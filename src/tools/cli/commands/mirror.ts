/** kvctl mirror: the subcommands that create and change a mirror, and the list of all subcommands in help order. */
import { formatDuration, RingraftError } from '../../../base/index.js';
import { formatBytes, formatTime } from '../../../base/text/index.js';
import { type BucketRules, mergeKinds } from '../../../protocol/wire/index.js';
import { describeDuplicates, fetchBucket } from '../../../router/admin-tasks/index.js';
import { isMirror, type MirroredBucket } from '../../../router/mirror/index.js';
import {
  caughtUpMessage,
  createMirror,
  type MirrorCommandDeps,
  type PromotionResult,
  promoteMirror,
  refuseLeaderlessResync,
  resyncMirror,
} from '../../mirror/index.js';
import { exitCodes } from '../../terminal/index.js';
import { choice, flag, option } from '../frame/arguments.js';
import { defineCommand } from '../frame/command.js';
import { askConfirmation } from '../frame/confirm.js';
import type { Context } from '../frame/context.js';
import { bucketFields, bucketOperand } from '../options/bucket-settings.js';
import { status } from './mirror/status.js';

async function mirrorCommandDeps(context: Context): Promise<MirrorCommandDeps> {
  const { clock, signal, timeoutMs } = context;
  return { client: await context.connect(), clock, signal, timeoutMs };
}

async function fetchMirror(context: Context, name: string): Promise<MirroredBucket> {
  const { bucket } = await fetchBucket(await context.connect(), context.cluster, name, context.timeoutMs);
  if (isMirror(bucket)) return bucket;
  throw new RingraftError(
    'BAD_REQUEST',
    `bucket ${name} is not a mirror. List the mirrors with \`kvctl mirror status\``,
  );
}

const create = defineCommand({
  name: 'create',
  describe: 'Mirror a bucket of another cluster; a leaderless bucket can be written on both sites',
  args: {
    name: bucketOperand,
    from: option('Source cluster: a name from "remotes" in the node configuration, or its NATS URLs', {
      isRequired: true,
      selects: true,
    }),
    source: option('Name of the source bucket, if it differs', { selects: true }),
    merge: choice('To create a leaderless mirror: the merge type of the source bucket', mergeKinds),
    ordered: flag('The source bucket is ordered; needed only if it cannot be reached, or does not exist yet'),
  },
  examples: [['kvctl mirror create orders --from paris', 'replicate orders from the cluster paris asynchronously']],
  async run(context, args) {
    const { name, from, merge } = args;
    const bucket = args.source ?? name;
    const ordered = args.ordered || undefined;
    const created = await createMirror(await mirrorCommandDeps(context), {
      name,
      mirror: { from, bucket },
      merge,
      ordered,
    });
    const isBidirectional = created.bucket.merging !== undefined;
    const nextStepText = isBidirectional
      ? `replication begins once each site mirrors the other. If you have not yet, run this at the other site:\n  kvctl mirror create ${bucket} --from <this cluster>${name === bucket ? '' : ` --source ${name}`}`
      : 'kvctl mirror status shows the progress';
    const line = `bucket ${name} follows bucket ${bucket} of ${from}; ${nextStepText}\n`;
    const data = { cluster: context.cluster, epoch: created.epoch, bucket: bucketFields(created.bucket) };
    await context.print(data, line);
  },
});

function describeBucketRules(rules: BucketRules): readonly string[] {
  const { indexes, ttlMs, maxBytes, maxValueBytes, markerTtlMs, ordered: _, ...otherRules } = rules;
  return [
    ...(ttlMs === undefined ? [] : [`TTL ${formatDuration(ttlMs)}`]),
    ...(markerTtlMs === undefined ? [] : [`marker TTL ${formatDuration(markerTtlMs)}`]),
    ...(maxBytes === undefined ? [] : [`quota ${formatBytes(maxBytes)}`]),
    ...(maxValueBytes === undefined ? [] : [`values up to ${formatBytes(maxValueBytes)}`]),
    ...Object.entries(otherRules).map(([name, value]) => `${name} ${value}`),
    ...indexes.map(({ name, isUnique }) => `${isUnique ? 'unique ' : ''}index ${name}`),
  ];
}

function detailLines(name: string, { rules, duplicates, warnings }: PromotionResult): readonly string[] {
  const inheritedRules = rules === undefined ? [] : describeBucketRules(rules);
  return [
    ...(inheritedRules.length === 0 ? [] : [`settings taken from its source: ${inheritedRules.join(', ')}`]),
    ...duplicates.flatMap((duplicate) => [
      `warning: index ${duplicate.index} ${duplicate.count > 0 ? 'has duplicates' : 'may have duplicates'}: ${describeDuplicates(duplicate)}`,
      `  new duplicates are refused. Correct the existing ones, then run: kvctl bucket index ${name} ${duplicate.index} <path> --unique`,
    ]),
    ...warnings.map((warning) => `warning: ${warning}`),
  ];
}

const promote = defineCommand({
  name: 'promote',
  describe: 'Promote a mirror to a writable bucket; it takes over the settings and indexes of its source',
  args: {
    name: bucketOperand,
    force: flag(
      'Promote even if the source is gone or has diverged, or a unique index has duplicates; unreplicated writes are lost',
    ),
  },
  examples: [['kvctl mirror promote orders', 'stop all writers of the source first']],
  async run(context, args) {
    const { name } = args;
    const bucket = await fetchMirror(context, name);
    const options = { isForced: args.force, formatTime };
    const promoted = await promoteMirror(await mirrorCommandDeps(context), bucket, options);
    const { epoch, isWhole, wholeMs, rules, duplicates, warnings } = promoted;
    const data = {
      cluster: context.cluster,
      epoch,
      bucket: name,
      isWhole,
      ...(wholeMs > 0 && { wholeMs }),
      rules,
      duplicates: duplicates.map(({ named, ...duplicate }) => ({ ...duplicate, keys: named })),
      warnings,
    };
    const completenessText = isWhole
      ? 'it has all that its source had'
      : `${caughtUpMessage(wholeMs, formatTime)}; later changes are lost`;
    const headline = `bucket ${name} ${bucket.merging === undefined ? 'is now writable' : 'is no longer a mirror'}: ${completenessText}`;
    const lines = [headline, ...detailLines(name, promoted)].map((line) => `${line}\n`).join('');
    await context.print(data, lines);
  },
});

const resync = defineCommand({
  name: 'resync',
  describe: 'Copy the source of a mirror again; replaces the data of the mirror, even if the source has diverged',
  args: { name: bucketOperand, yes: flag('Do not ask for confirmation', { alias: 'y' }) },
  examples: [['kvctl mirror resync orders --yes', 'keys that exist only in the mirror are deleted']],
  async run(context, args) {
    const { name } = args;
    const { io } = context;
    const bucket = await fetchMirror(context, name);
    refuseLeaderlessResync(bucket);
    const { from, bucket: source } = bucket.mirror;
    const orderedNote = bucket.ordered === true ? ' The bucket is ordered, so it is emptied first.' : '';
    const action = `replace the data of ${name} with the current data of bucket ${source} of ${from}`;
    const consequence = `Keys that exist only in the mirror are permanently deleted.${orderedNote}`;
    if (!args.yes && !(await askConfirmation(io, action, consequence))) {
      io.err.write('nothing was changed\n');
      return io.signal.aborted ? exitCodes.interrupted : exitCodes.error;
    }
    await resyncMirror(await mirrorCommandDeps(context), bucket);
    const line = `bucket ${name} is copying bucket ${source} of ${from} again; kvctl mirror status shows the progress\n`;
    const data = { cluster: context.cluster, bucket: name, from, source };
    await context.print(data, line);
    return exitCodes.ok;
  },
});

export const mirror = defineCommand({
  name: 'mirror',
  describe: 'Replicate buckets from another cluster; promote a mirror to fail over',
  subcommands: [status, create, promote, resync],
});
