/** Bucket settings: their command-line options, parsing and display. */

import { formatDuration } from '../../../base/index.js';
import { formatExactSize } from '../../../base/text/index.js';
import {
  type BucketSetting,
  bucketKindOf,
  bucketSettingList,
  type MapBucket,
  type RequestedBucketSettings,
  usesSetting,
} from '../../../protocol/wire/index.js';
import { parseSetting, type ShownBucket, toBucketDescription } from '../../../router/admin-tasks/index.js';
import { type Argument, type Arguments, choice, operand, option, optionalFlag } from '../frame/arguments.js';
import type { Context } from '../frame/context.js';

export const bucketOperand = operand('Bucket name');

/** A bucket as `-o json` shows it. */
export const bucketFields = (bucket: MapBucket) => ({ ...toBucketDescription(bucket), kind: bucketKindOf(bucket) });

const modeHelp =
  'What reads do without a majority: consistent fails, and available returns values that may be stale. leaderless means --kind leaderless';

function optionOf(setting: BucketSetting): Argument {
  const { kind, flag: name, alias, words = [], isBasic } = setting;
  const help = setting.name === 'mode' ? modeHelp : setting.help;
  // The variable of an uncommon setting means something else, or nothing, to other commands and buckets.
  const rules = { name, alias, ignoresEnvironment: !isBasic };
  if (kind === 'boolean') return optionalFlag(help, rules);
  if (kind === 'choice') return choice(help, words, rules);
  // Given without a value, a switch means `on` and a policy means `auto`.
  const impliedValue = kind === 'switch' ? 'on' : kind === 'policy' ? 'auto' : '';
  return option(help, {
    ...rules,
    isValueOptional: impliedValue !== '',
    isNegatable: kind === 'switch',
    parse: (text, label) => parseSetting(setting, text || impliedValue, label),
  });
}

/** Only `--kind` makes a bucket ordered, and only the kind shows it. */
const ownSettings = bucketSettingList.filter(({ name }) => name !== 'ordered');

export const settingOptions: { readonly [Name in BucketSetting['name']]?: Argument } = Object.fromEntries(
  ownSettings.map((setting) => [setting.name, optionOf(setting)]),
);

/** Returns only the settings that were given, so that all others stay unchanged. */
export function givenSettings(context: Context, args: Arguments<typeof settingOptions>): RequestedBucketSettings {
  if (context.args.consistency !== undefined && context.args.consistency !== context.io.env.KVCTL_CONSISTENCY)
    context.warn(
      "--consistency has no effect on the bucket. To set the default level of the bucket's reads, use --level",
    );
  return Object.fromEntries(
    ownSettings.map(({ name }) => [name, args[name]]).filter(([, value]) => value !== undefined),
  );
}

function settingText(bucket: ShownBucket, { name, kind, unsetText = '-' }: BucketSetting): string {
  const value = bucket[name];
  if (typeof value === 'boolean') return value ? 'yes' : 'no';
  if (!value) return unsetText;
  if (kind === 'text' || kind === 'labels') return JSON.stringify(value);
  if (kind === 'duration') return formatDuration(Number(value));
  return kind === 'size' ? formatExactSize(Number(value)) : String(value);
}

/** Whether the setting is worth showing for this bucket. A quota is always shown with its policy, even `none`. */
function isSettingRelevant(bucket: ShownBucket, setting: BucketSetting): boolean {
  if (setting.isLeaderless) return bucket.mode === 'leaderless';
  if (setting.name === 'evict') return bucket.maxBytes !== undefined;
  return setting.isBasic ?? usesSetting(bucket, setting);
}

/** Whether the setting says no more than the bucket's kind. */
const repeatsKind = ({ mode }: ShownBucket, { name }: BucketSetting): boolean =>
  name === 'mode' && mode === 'leaderless';

/** Builds the bucket table. Columns for uncommon settings appear only if some bucket uses them. */
export function bucketTable(buckets: readonly MapBucket[]) {
  const bucketViews = buckets.map(toBucketDescription);
  const settings = ownSettings.filter(
    (setting) =>
      setting.column && (setting.isBasic || bucketViews.some((bucket) => isSettingRelevant(bucket, setting))),
  );
  return {
    columns: [
      { name: 'ID', right: true },
      { name: 'NAME' },
      { name: 'KIND' },
      ...settings.map(({ column = '', kind }) => ({ name: column, right: kind === 'count' })),
    ],
    rows: bucketViews.map((bucket) => [
      bucket.id,
      bucket.name,
      bucketKindOf(bucket),
      ...settings.map((setting) => (repeatsKind(bucket, setting) ? '-' : settingText(bucket, setting))),
    ]),
  };
}

/**
 * Returns the name and value of each setting to show. Unless the bucket is leaderless, that includes the settings at
 * their defaults.
 */
export function bucketSettingRows(bucket: MapBucket): readonly (readonly [string, string])[] {
  const bucketView = toBucketDescription(bucket);
  const settings = ownSettings.filter(
    (setting) =>
      isSettingRelevant(bucketView, setting) || (bucket.mode !== 'leaderless' && setting.default !== undefined),
  );
  return [
    ['name', bucket.name],
    ['id', String(bucket.id)],
    ['kind', bucketKindOf(bucket)],
    ...settings
      .filter((setting) => !repeatsKind(bucketView, setting))
      .map((setting) => [setting.flag, settingText(bucketView, setting)] as const),
  ];
}
