/** Creates the ordered bucket for a JetStream bucket, or checks that an existing one may receive the copy. */
import { isDeepStrictEqual } from 'node:util';
import { RingraftError } from '../../base/index.js';
import type { DirectClient } from '../../client/direct/index.js';
import type { JetStreamInfo } from '../../protocol/transport/index.js';
import {
  type BucketHead,
  bucketSettingList,
  echoMetadataKey,
  encodeEchoedSettings,
  findLiveBucket,
  hasSettingType,
  type MapBucket,
  originMetadataKey,
  originOfStream,
  visibleMetadata,
} from '../../protocol/wire/index.js';
import { fetchBuckets, runBucketCommand } from '../../router/admin-tasks/index.js';

type Config = JetStreamInfo['config'];

export type TargetDeps = {
  readonly client: DirectClient;
  /** The name of the bucket in Ringraft. */
  readonly name: string;
  readonly timeoutMs: number;
  /** Reports something that is not copied as it is. */
  readonly warn: (text: string) => void;
};

const maxSettingValue = (name: string): number =>
  bucketSettingList.find((setting) => setting.name === name)?.max as number;

/** In JetStream, 0 and -1 both mean no limit. */
const limitOrZero = (value: unknown): number => (typeof value === 'number' ? Math.max(0, value) : 0);
const millisecondsOf = (nanoseconds: unknown): number => Math.ceil(limitOrZero(nanoseconds) / 1e6);

const isSet = (value: unknown): boolean =>
  typeof value === 'object' && value !== null ? Object.values(value).some(Boolean) : Boolean(value) && value !== -1;

/** These have no counterpart in a bucket. The messages that they brought about are copied like all others. */
const uncopiedFields = 'sources republish subject_transform placement sealed max_msgs discard_new_per_subject'.split(
  ' ',
);

export const ttlOf = (config: Config): number => millisecondsOf(config.max_age);

function settingsOf(config: Config) {
  // nats-server keeps its own version under `_nats.`.
  const labels = Object.entries(config.metadata ?? {}).filter(([name]) => !name.startsWith('_nats.'));
  return {
    history: limitOrZero(config.max_msgs_per_subject),
    ttlMs: ttlOf(config),
    maxBytes: limitOrZero(config.max_bytes),
    maxValueBytes: Math.min(limitOrZero(config.max_msg_size), maxSettingValue('maxValueBytes')),
    markerTtlMs: millisecondsOf(config.subject_delete_marker_ttl),
    description: String(config.description ?? ''),
    metadata: visibleMetadata(Object.fromEntries(labels)) ?? {},
  };
}

type SettingMismatch = {
  readonly text: string;
  /** The command that gives the bucket the source's value. Defined only if the setting determines what is retained. */
  readonly remedy: string | undefined;
};

/** The settings of the source that the bucket does not have. */
export function mismatchedSettings(config: Config, bucket: MapBucket): readonly SettingMismatch[] {
  const { history = 1, ttlMs, maxBytes = 0, maxValueBytes, markerTtlMs = 0, description = '' } = bucket;
  const metadata = visibleMetadata(bucket.metadata) ?? {};
  const targetSettings = { history, ttlMs, maxBytes, maxValueBytes, markerTtlMs, description, metadata };
  return Object.entries(settingsOf(config)).flatMap(([name, sourceValue]) => {
    const targetValue = targetSettings[name as keyof typeof targetSettings];
    const values =
      typeof targetValue === 'number'
        ? `is ${targetValue} in Ringraft and ${sourceValue} in JetStream`
        : "differs from JetStream's";
    const option = {
      history: `--history ${sourceValue}`,
      ttlMs: `--ttl ${sourceValue === 0 ? 0 : `${sourceValue}ms`}`,
    }[name];
    const remedy = option && `kvctl bucket config ${bucket.name} ${option}`;
    return isDeepStrictEqual(targetValue, sourceValue) ? [] : [{ text: `${name} ${values}`, remedy }];
  });
}

function checkSourceMovable({ config, state, isRingraft }: JetStreamInfo, warn: TargetDeps['warn']): void {
  const refusal = (reason: string) =>
    new RingraftError('BAD_REQUEST', `stream ${config.name} cannot be moved in: ${reason}`);
  const { history } = settingsOf(config);
  if (isRingraft) throw refusal('it is served by Ringraft, not JetStream. Name the source with --from or --domain');
  if (isSet(config.mirror)) throw refusal('it is a mirror. Move in the bucket that it mirrors instead');
  // A consumer would remove messages from any other kind of stream.
  if (config.retention !== 'limits')
    throw refusal(
      `its retention policy must be limits, not ${config.retention}. Only a key-value bucket can be moved in`,
    );
  if (history === 0 || history > maxSettingValue('history'))
    throw refusal(
      `its history is ${history || 'unlimited'}, but a bucket keeps at most ${maxSettingValue('history')} versions per key. If you do not need the older versions, lower it in JetStream, and run this again`,
    );
  if (state.last_seq >= 2 ** 47)
    throw refusal(
      `its revision is ${state.last_seq}, but the revisions of a bucket must be below 2^47. Put its current values into a new JetStream bucket, and move that in`,
    );
  if (limitOrZero(config.max_msg_size) > maxSettingValue('maxValueBytes'))
    warn(
      `max_value_size is lowered from ${config.max_msg_size} to ${maxSettingValue('maxValueBytes')}, the maximum of a bucket; larger values are refused`,
    );
  for (const field of uncopiedFields) if (isSet(config[field])) warn(`the setting ${field} is not copied`);
}

const conflictAdvice =
  'Remove it if you do not need its data, or choose another name and give the JetStream bucket with --source';

/** Throws CONFLICT unless every revision of the bucket was copied. */
export function checkNoLocalWrites({ name }: MapBucket, { revision, replayedUpTo }: BucketHead): void {
  if (revision === replayedUpTo) return;
  const sinceText = replayedUpTo === 0 ? '' : `, after revision ${replayedUpTo}`;
  const message = `bucket ${name} has writes that were not copied from JetStream${sinceText}. ${conflictAdvice}`;
  throw new RingraftError('CONFLICT', message);
}

const originOf = ({ config, created }: JetStreamInfo): string =>
  originOfStream(String(config.name), Date.parse(created));

async function createTarget({ client, name, timeoutMs }: TargetDeps, info: JetStreamInfo): Promise<MapBucket> {
  const sourceSettings = settingsOf(info.config);
  const metadata = {
    ...sourceSettings.metadata,
    [echoMetadataKey]: encodeEchoedSettings(info.config),
    [originMetadataKey]: originOf(info),
  };
  const settings: Readonly<Record<string, unknown>> = { ...sourceSettings, metadata };
  const invalidSetting = bucketSettingList.find(
    (setting) => setting.name in settings && !hasSettingType(setting, settings[setting.name]),
  );
  if (invalidSetting !== undefined) {
    const advice = `create ${name} with kvctl bucket create --kind ordered and the source's history and TTL, and run this again`;
    throw new RingraftError(
      'BAD_REQUEST',
      `cannot copy the source's ${invalidSetting.name}, which must be ${invalidSetting.expected}. Instead, ${advice}`,
    );
  }
  const command = { op: 'createBucket', name, ...sourceSettings, metadata, ordered: true } as const;
  return (await runBucketCommand(client, command, timeoutMs)).bucket;
}

/** Returns whether the bucket had to be changed. */
async function adoptExistingBucket(deps: TargetDeps, bucket: MapBucket, info: JetStreamInfo): Promise<boolean> {
  const { client, name, timeoutMs, warn } = deps;
  const refusal = (reason: string) => new RingraftError('CONFLICT', `bucket ${name} ${reason}`);
  if (bucket.ordered !== true) throw refusal(`already exists and is not ordered. ${conflictAdvice}`);
  if (bucket.mirror !== undefined) throw refusal(`already exists and is a mirror. ${conflictAdvice}`);
  const { head } = await client.ordered.versions(bucket, 0, 0);
  checkNoLocalWrites(bucket, head);
  const origin = bucket.metadata?.[originMetadataKey];
  if (origin === undefined ? head.revision > 0 : origin !== originOf(info)) {
    const from = origin ?? 'a source that its metadata no longer names';
    throw refusal(`was copied from ${from}, not from ${originOf(info)}. ${conflictAdvice}`);
  }
  for (const { text, remedy } of mismatchedSettings(info.config, bucket)) {
    if (remedy !== undefined) {
      throw new RingraftError(
        'CONFLICT',
        `bucket "${name}" must have the retention settings of its source: ${text}. Run \`${remedy}\`, and then this command again`,
      );
    }
    warn(`${text}; the bucket keeps its own setting`);
  }
  if (origin !== undefined) return false;
  const metadata = {
    [echoMetadataKey]: encodeEchoedSettings(info.config),
    ...bucket.metadata,
    [originMetadataKey]: originOf(info),
  };
  await runBucketCommand(client, { op: 'configureBucket', name, metadata }, timeoutMs);
  return true;
}

/** An existing bucket keeps its settings. */
export async function prepareTarget(deps: TargetDeps, info: JetStreamInfo) {
  const { client, name, timeoutMs, warn } = deps;
  checkSourceMovable(info, warn);
  const existingBucket = findLiveBucket((await fetchBuckets(client, timeoutMs)).buckets, name);
  const { id } = existingBucket ?? (await createTarget(deps, info));
  const isChanged = existingBucket === undefined || (await adoptExistingBucket(deps, existingBucket, info));
  return { id, isCreated: existingBucket === undefined, isChanged };
}
