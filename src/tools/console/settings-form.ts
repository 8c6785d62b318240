/** Derives the console's settings form from the table of bucket settings, and parses what the user enters. Pure. */
import { formatDuration, isRingraftError } from '../../base/index.js';
import { formatExactSize } from '../../base/text/index.js';
import {
  allowsSetting,
  type BucketSetting,
  type BucketSettingName,
  bucketSettingList,
  type MapBucket,
  policyOf,
  type RequestedBucketSettings,
} from '../../protocol/wire/index.js';
import { parseSetting, type ShownBucket, toBucketDescription } from '../../router/admin-tasks/index.js';
import { invalidFieldError } from './fields.js';
import type { SettingView } from './messages/buckets.js';

function settingText(bucket: ShownBucket, { name, kind }: BucketSetting): string {
  const value = bucket[name];
  switch (kind) {
    case 'boolean':
    case 'switch':
      return value ? 'on' : 'off';
    case 'duration':
      return value ? formatDuration(Number(value)) : '0';
    case 'size':
      return value ? formatExactSize(Number(value)) : '0';
    case 'labels':
      return JSON.stringify(value ?? {});
    case 'policy':
      return String(value ?? 'none');
    default:
      return String(value ?? '');
  }
}

function choicesOf(bucket: ShownBucket, setting: BucketSetting): readonly string[] | null {
  const { name, kind, words = null, isFixed } = setting;
  if (isFixed) return [settingText(bucket, setting)];
  // A bucket cannot become or stop being leaderless.
  if (name === 'mode')
    return (words ?? []).filter((word) => (word === 'leaderless') === (bucket.mode === 'leaderless'));
  return kind === 'boolean' || kind === 'switch' ? ['off', 'on'] : words;
}

/** The help of kvctl also lists the choices and says what an omitted option means. A form needs neither. */
const helpOf = ({ help }: BucketSetting): string =>
  help.replace(/ \[default: .*\]$|; same values as .*/, '').replace(/: [^:]*No value means (\w+), which/, '; $1');

export function settingViewsOf(mapBucket: MapBucket): readonly SettingView[] {
  const bucket = toBucketDescription(mapBucket);
  return bucketSettingList
    .filter((setting) => allowsSetting(bucket, setting))
    .map((setting) => ({
      name: setting.name,
      label: setting.flag,
      help: helpOf(setting),
      text: settingText(bucket, setting),
      choices: choicesOf(bucket, setting),
    }));
}

/** Returns only the settings that were given, so that all others stay unchanged. */
export function parseSettings(
  texts: { readonly [Name in BucketSettingName]?: string | undefined },
): RequestedBucketSettings {
  const settings: Record<string, unknown> = {};
  for (const setting of bucketSettingList) {
    const { name, flag } = setting;
    const text = texts[name];
    try {
      if (text !== undefined) settings[name] = parseSetting(setting, text, flag);
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      // The parsers of these two kinds do not name the setting.
      const lacksSettingName = setting.kind === 'duration' || setting.kind === 'size';
      throw invalidFieldError(name, lacksSettingName ? `${flag}: ${error.message}` : error.message);
    }
  }
  return settings;
}

/** Says which existing data the change would delete. Undefined if it deletes none. */
export function describeDataLoss(bucket: MapBucket, change: RequestedBucketSettings): string | undefined {
  const { history = bucket.history ?? 1, maxBytes = bucket.maxBytes ?? 0, evict = bucket.evict } = change;
  const evictionThresholdBytes = bucket.evict === undefined ? Number.POSITIVE_INFINITY : (bucket.maxBytes ?? 0);
  const losses = [];
  if (history < (bucket.history ?? 1))
    losses.push(`The next write of a key will delete its versions beyond the newest ${history}.`);
  if (policyOf(evict) !== undefined && maxBytes > 0 && maxBytes < evictionThresholdBytes) {
    losses.push(`Keys will be deleted whenever the bucket exceeds ${formatExactSize(maxBytes)}.`);
  }
  return losses.length === 0 ? undefined : losses.join(' ');
}
