/** Derives the console's settings form from the table of bucket settings, and parses what the user enters. Pure. */
import { formatDuration, isRingraftError } from '../../base/index.js';
import { formatSize } from '../../base/text/index.js';
import { parseSetting, type ShownBucket, shownBucket } from '../../client/admin/index.js';
import {
  type BucketSetting,
  type BucketSettingName,
  bucketSettingList,
  type MapBucket,
  policyOf,
  type RequestedBucketSettings,
} from '../../protocol/wire/index.js';
import { wrongField } from './fields.js';
import type { ShownSetting } from './messages/buckets.js';

function textOf(bucket: ShownBucket, { name, kind }: BucketSetting): string {
  const value = bucket[name];
  switch (kind) {
    case 'boolean':
    case 'switch':
      return value ? 'on' : 'off';
    case 'duration':
      return value ? formatDuration(Number(value)) : '0';
    case 'size':
      return value ? formatSize(Number(value)) : '0';
    case 'labels':
      return JSON.stringify(value ?? {});
    case 'policy':
      return String(value ?? 'none');
    default:
      return String(value ?? '');
  }
}

/** Whether a bucket of this kind can ever use the setting. */
function appliesTo(bucket: ShownBucket, { isLeaderless, needsLeaders, needs }: BucketSetting): boolean {
  if (bucket.mode === 'leaderless' ? needsLeaders : isLeaderless) return false;
  const needed = bucketSettingList.find(({ name }) => name === needs);
  return needed?.isFixed !== true || Boolean(bucket[needed.name]);
}

function choicesOf(bucket: ShownBucket, setting: BucketSetting): readonly string[] | null {
  const { name, kind, words = null, isFixed } = setting;
  if (isFixed) return [textOf(bucket, setting)];
  // A bucket cannot become or stop being leaderless.
  if (name === 'mode')
    return (words ?? []).filter((word) => (word === 'leaderless') === (bucket.mode === 'leaderless'));
  return kind === 'boolean' || kind === 'switch' ? ['off', 'on'] : words;
}

/** The help of kvctl also lists the choices and says what an omitted option means. A form needs neither. */
const helpOf = ({ help }: BucketSetting): string =>
  help.replace(/ \[default: .*\]$|; same values as .*/, '').replace(/: [^:]*No value means (\w+), which/, '; $1');

export function shownSettings(stored: MapBucket): readonly ShownSetting[] {
  const bucket = shownBucket(stored);
  return bucketSettingList
    .filter((setting) => appliesTo(bucket, setting))
    .map((setting) => ({
      name: setting.name,
      label: setting.flag,
      help: helpOf(setting),
      text: textOf(bucket, setting),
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
      const isUnnamed = setting.kind === 'duration' || setting.kind === 'size';
      throw wrongField(name, isUnnamed ? `${flag}: ${error.message}` : error.message);
    }
  }
  return settings;
}

/** Says which existing data the change would delete. Undefined if it deletes none. */
export function lossOf(bucket: MapBucket, change: RequestedBucketSettings): string | undefined {
  const { history = bucket.history ?? 1, maxBytes = bucket.maxBytes ?? 0, evict = bucket.evict } = change;
  const evictedAbove = bucket.evict === undefined ? Number.POSITIVE_INFINITY : (bucket.maxBytes ?? 0);
  const losses = [];
  if (history < (bucket.history ?? 1))
    losses.push(`The next write of a key will delete its versions beyond the newest ${history}.`);
  if (policyOf(evict) !== undefined && maxBytes > 0 && maxBytes < evictedAbove) {
    losses.push(`Keys will be deleted whenever the bucket exceeds ${formatSize(maxBytes)}.`);
  }
  return losses.length === 0 ? undefined : losses.join(' ');
}
