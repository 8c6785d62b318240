/** Bucket settings: their command-line options, parsing and display. */
import { formatDuration } from '../../../base/index.js';
import { formatExactSize } from '../../../base/text/index.js';
import { parseSetting, type ShownBucket, toBucketDescription } from '../../../client/admin/index.js';
import {
  type BucketSetting,
  bucketSettingList,
  type MapBucket,
  type RequestedBucketSettings,
  usesSetting,
} from '../../../protocol/wire/index.js';
import { type Arguments, optionalFlagArg, optionalStringArg } from '../frame/command.js';
import type { Argv } from '../frame/yargs.js';

export const withBucketName = (parser: Argv): Argv =>
  parser.positional('name', { type: 'string', describe: 'Bucket name' });

function yargsOptionOf({ kind, words }: BucketSetting) {
  if (kind === 'choice') return { choices: words, requiresArg: true };
  if (kind === 'boolean') return { type: 'boolean' } as const;
  return { type: 'string', requiresArg: kind !== 'policy' && kind !== 'switch' } as const;
}

export function withSettingOptions(parser: Argv): Argv {
  for (const setting of bucketSettingList) {
    parser.option(setting.flag, { ...yargsOptionOf(setting), alias: setting.alias, describe: setting.help });
  }
  return parser;
}

/**
 * These options are never read from the environment, because they mean something else, or nothing, to other commands
 * and buckets.
 */
export const commandLineOnlySettings = bucketSettingList.filter(({ isBasic }) => !isBasic).map(({ flag }) => flag);

/** Parses the option of one setting. Given without a value, a switch means `on` and a policy means `auto`. */
function parseSettingOption(args: Arguments, setting: BucketSetting): unknown {
  const { kind, flag } = setting;
  const text = optionalStringArg(args, flag);
  if (text === undefined) return undefined;
  if (kind === 'boolean') return optionalFlagArg(args, flag);
  const impliedValue = kind === 'switch' ? 'on' : kind === 'policy' ? 'auto' : '';
  return parseSetting(setting, text || impliedValue, `--${flag}`);
}

/** Returns only the settings that were given, so that all others stay unchanged. */
export function parseBucketSettings(args: Arguments): RequestedBucketSettings {
  const entries = bucketSettingList.map((setting) => [setting.name, parseSettingOption(args, setting)]);
  return Object.fromEntries(entries.filter(([, value]) => value !== undefined));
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

/** Builds the bucket table. Columns for uncommon settings appear only if some bucket uses them. */
export function bucketTable(buckets: readonly MapBucket[]) {
  const bucketViews = buckets.map(toBucketDescription);
  const settings = bucketSettingList.filter(
    (setting) =>
      setting.column && (setting.isBasic || bucketViews.some((bucket) => isSettingRelevant(bucket, setting))),
  );
  return {
    columns: [
      { name: 'ID', right: true },
      { name: 'NAME' },
      ...settings.map(({ column = '', kind }) => ({ name: column, right: kind === 'count' })),
    ],
    rows: bucketViews.map((bucket) => [
      bucket.id,
      bucket.name,
      ...settings.map((setting) => settingText(bucket, setting)),
    ]),
  };
}

/**
 * Returns the name and value of each setting to show. Unless the bucket is leaderless, that includes the settings at
 * their defaults.
 */
export function bucketSettingRows(bucket: MapBucket): readonly (readonly [string, string])[] {
  const bucketView = toBucketDescription(bucket);
  const settings = bucketSettingList.filter(
    (setting) =>
      isSettingRelevant(bucketView, setting) || (bucket.mode !== 'leaderless' && setting.default !== undefined),
  );
  return [
    ['name', bucket.name],
    ['id', String(bucket.id)],
    ...settings.map((setting) => [setting.flag, settingText(bucketView, setting)] as const),
  ];
}
