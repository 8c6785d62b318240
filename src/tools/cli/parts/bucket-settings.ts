/** Bucket settings: their command-line options, parsing and display. */
import { formatDuration } from '../../../base/index.js';
import { formatSize } from '../../../base/text/index.js';
import { parseSetting, type ShownBucket, shownBucket } from '../../../client/admin/index.js';
import {
  type BucketSetting,
  bucketSettingList,
  type MapBucket,
  type RequestedBucketSettings,
  usesSetting,
} from '../../../protocol/wire/index.js';
import { type Arguments, optionalFlag, optionalText } from '../frame/command.js';
import type { Argv } from '../frame/yargs.js';

export const nameArgument = (parser: Argv): Argv =>
  parser.positional('name', { type: 'string', describe: 'Bucket name' });

function optionOf({ kind, words }: BucketSetting) {
  if (kind === 'choice') return { choices: words, requiresArg: true };
  if (kind === 'boolean') return { type: 'boolean' } as const;
  return { type: 'string', requiresArg: kind !== 'policy' && kind !== 'switch' } as const;
}

export function settingOptions(parser: Argv): Argv {
  for (const setting of bucketSettingList) {
    parser.option(setting.flag, { ...optionOf(setting), alias: setting.alias, describe: setting.help });
  }
  return parser;
}

/**
 * These options are never read from the environment, because they mean something else, or nothing, to other commands
 * and buckets.
 */
export const typedSettings = bucketSettingList.filter(({ isBasic }) => !isBasic).map(({ flag }) => flag);

/** Parses the option of one setting. Given without a value, a switch means `on` and a policy means `auto`. */
function valueGiven(args: Arguments, setting: BucketSetting): unknown {
  const { kind, flag } = setting;
  const text = optionalText(args, flag);
  if (text === undefined) return undefined;
  if (kind === 'boolean') return optionalFlag(args, flag);
  const implied = kind === 'switch' ? 'on' : kind === 'policy' ? 'auto' : '';
  return parseSetting(setting, text || implied, `--${flag}`);
}

/** Returns only the settings that were given, so that all others stay unchanged. */
export function settingsGiven(args: Arguments): RequestedBucketSettings {
  const entries = bucketSettingList.map((setting) => [setting.name, valueGiven(args, setting)]);
  return Object.fromEntries(entries.filter(([, value]) => value !== undefined));
}

function textOf(bucket: ShownBucket, { name, kind, unsetText = '-' }: BucketSetting): string {
  const value = bucket[name];
  if (typeof value === 'boolean') return value ? 'yes' : 'no';
  if (!value) return unsetText;
  if (kind === 'text' || kind === 'labels') return JSON.stringify(value);
  if (kind === 'duration') return formatDuration(Number(value));
  return kind === 'size' ? formatSize(Number(value)) : String(value);
}

/** Whether the setting is worth showing for this bucket. A quota is always shown with its policy, even `none`. */
function isRelevant(bucket: ShownBucket, setting: BucketSetting): boolean {
  if (setting.isLeaderless) return bucket.mode === 'leaderless';
  if (setting.name === 'evict') return bucket.maxBytes !== undefined;
  return setting.isBasic ?? usesSetting(bucket, setting);
}

/** Builds the bucket table. Columns for uncommon settings appear only if some bucket uses them. */
export function bucketTable(buckets: readonly MapBucket[]) {
  const shown = buckets.map(shownBucket);
  const settings = bucketSettingList.filter(
    (setting) => setting.column && (setting.isBasic || shown.some((bucket) => isRelevant(bucket, setting))),
  );
  return {
    columns: [
      { name: 'ID', right: true },
      { name: 'NAME' },
      ...settings.map(({ column = '', kind }) => ({ name: column, right: kind === 'count' })),
    ],
    rows: shown.map((bucket) => [bucket.id, bucket.name, ...settings.map((setting) => textOf(bucket, setting))]),
  };
}

/**
 * Returns the name and value of each setting to show. Unless the bucket is leaderless, that includes the settings at
 * their defaults.
 */
export function bucketLines(bucket: MapBucket): readonly (readonly [string, string])[] {
  const shown = shownBucket(bucket);
  const settings = bucketSettingList.filter(
    (setting) => isRelevant(shown, setting) || (bucket.mode !== 'leaderless' && setting.default !== undefined),
  );
  return [
    ['name', bucket.name],
    ['id', String(bucket.id)],
    ...settings.map((setting) => [setting.flag, textOf(shown, setting)] as const),
  ];
}
