/** kvctl mirror promote: turns a mirror into an independent bucket (failover), and reports what data it lacks. */
import { formatDuration } from '../../../../base/index.js';
import { formatBytes, formatTime } from '../../../../base/text/index.js';
import { equalValuesWords } from '../../../../client/admin/index.js';
import { type Promoted, promoteMirror, wholeWords } from '../../../../client/mirror/index.js';
import type { BucketRules } from '../../../../protocol/wire/index.js';
import { exitCodes, json, write } from '../../../terminal/index.js';
import { type Command, flag, text } from '../../frame/command.js';
import { nameArgument } from '../../parts/bucket-settings.js';
import { askMirror, orderPartsOf } from '../../parts/mirrors.js';

function rulesWords(rules: BucketRules): readonly string[] {
  const { indexes, ttlMs, maxBytes, maxValueBytes, markerTtlMs, ordered: _, ...others } = rules;
  return [
    ...(ttlMs === undefined ? [] : [`TTL ${formatDuration(ttlMs)}`]),
    ...(markerTtlMs === undefined ? [] : [`marker TTL ${formatDuration(markerTtlMs)}`]),
    ...(maxBytes === undefined ? [] : [`quota ${formatBytes(maxBytes)}`]),
    ...(maxValueBytes === undefined ? [] : [`values up to ${formatBytes(maxValueBytes)}`]),
    ...Object.entries(others).map(([name, value]) => `${name} ${value}`),
    ...indexes.map(({ name, isUnique }) => `${isUnique ? 'unique ' : ''}index ${name}`),
  ];
}

function detailLines(name: string, { rules, duplicates, warnings }: Promoted): readonly string[] {
  const taken = rules === undefined ? [] : rulesWords(rules);
  return [
    ...(taken.length === 0 ? [] : [`settings taken from its source: ${taken.join(', ')}`]),
    ...duplicates.flatMap((found) => [
      `warning: index ${found.index} ${found.count > 0 ? 'has duplicates' : 'may have duplicates'}: ${equalValuesWords(found)}`,
      `  new duplicates are refused. Correct the existing ones, then run: kvctl bucket index ${name} ${found.index} <path> --unique`,
    ]),
    ...warnings.map((warning) => `warning: ${warning}`),
  ];
}

export const promote: Command = {
  command: 'promote <name>',
  describe: 'Promote a mirror to a writable bucket; it takes over the settings and indexes of its source',
  builder: (parser) =>
    nameArgument(parser)
      .option('force', {
        type: 'boolean',
        describe:
          'Promote even if the source is gone or has diverged, or a unique index has duplicates; unreplicated writes are lost',
      })
      .example('$0 mirror promote orders', 'stop all writers of the source first'),
  async run(context, args) {
    const name = text(args, 'name');
    const bucket = await askMirror(context, name);
    const options = { isForced: flag(args, 'force'), formatTime };
    const promoted = await promoteMirror(await orderPartsOf(context), bucket, options);
    const { epoch, isWhole, wholeMs, rules, duplicates, warnings } = promoted;
    const data = {
      cluster: context.cluster,
      epoch,
      bucket: name,
      isWhole,
      ...(wholeMs > 0 && { wholeMs }),
      rules,
      duplicates: duplicates.map(({ named, ...found }) => ({ ...found, keys: named })),
      warnings,
    };
    const words = isWhole
      ? 'it has all that its source had'
      : `${wholeWords(wholeMs, formatTime)}; later changes are lost`;
    const first = `bucket ${name} ${bucket.merging === undefined ? 'is now writable' : 'is no longer a mirror'}: ${words}`;
    const lines = [first, ...detailLines(name, promoted)].map((line) => `${line}\n`).join('');
    await write(context.io.out, context.args.output === 'json' ? json(data) : lines);
    return exitCodes.ok;
  },
};
