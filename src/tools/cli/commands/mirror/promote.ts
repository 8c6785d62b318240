/** kvctl mirror promote: turns a mirror into an independent bucket (failover), and reports what data it lacks. */
import { formatDuration } from '../../../../base/index.js';
import { formatBytes, formatTime } from '../../../../base/text/index.js';
import { describeDuplicates } from '../../../../client/admin/index.js';
import { caughtUpMessage, type PromotionResult, promoteMirror } from '../../../../client/mirror/index.js';
import type { BucketRules } from '../../../../protocol/wire/index.js';
import { exitCodes, json, write } from '../../../terminal/index.js';
import { type CliCommand, flagArg, stringArg } from '../../frame/command.js';
import { withBucketName } from '../../options/bucket-settings.js';
import { fetchMirror, mirrorCommandDeps } from './mirror-access.js';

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

export const promote: CliCommand = {
  command: 'promote <name>',
  describe: 'Promote a mirror to a writable bucket; it takes over the settings and indexes of its source',
  builder: (parser) =>
    withBucketName(parser)
      .option('force', {
        type: 'boolean',
        describe:
          'Promote even if the source is gone or has diverged, or a unique index has duplicates; unreplicated writes are lost',
      })
      .example('$0 mirror promote orders', 'stop all writers of the source first'),
  async run(context, args) {
    const name = stringArg(args, 'name');
    const bucket = await fetchMirror(context, name);
    const options = { isForced: flagArg(args, 'force'), formatTime };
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
    await write(context.io.out, context.args.output === 'json' ? json(data) : lines);
    return exitCodes.ok;
  },
};
