/** Compares the configuration of a requested stream with a bucket, and translates it into bucket settings. Pure. */

import { isDeepStrictEqual } from 'node:util';
import {
  bucketSettingList,
  type ClusterMap,
  echoedSettingsOf,
  echoMetadataKey,
  encodeEchoedSettings,
  findMisspeltField,
  findMistypedField,
  hasDeclaredSettings,
  hasSettingType,
  type MapBucket,
  originMetadataKey,
  type RequestedBucketSettings,
  storedEchoedSettings,
  visibleMetadata,
} from '../../protocol/wire/index.js';
import { withoutLevels } from './api-level.js';
import { badRequest, invalidJson, type JetStreamRefusal } from './errors.js';
import { nanosecondsPerMs, subjectOf } from './streams.js';

/** The body of `STREAM.CREATE` or `STREAM.UPDATE`. */
export type StreamConfig = Readonly<Record<string, unknown>>;

export type RequestedStreamSettings = Required<
  Pick<RequestedBucketSettings, 'ttlMs' | 'history' | 'maxValueBytes' | 'maxBytes'>
> &
  Pick<RequestedBucketSettings, 'description' | 'metadata' | 'markerTtlMs'>;

const numberFields = [
  'max_age',
  'max_msgs_per_subject',
  'max_msg_size',
  'max_bytes',
  'max_msgs',
  'max_consumers',
  'subject_delete_marker_ttl',
];
const labelSettingSpecs = bucketSettingList.filter(({ name }) => name === 'description' || name === 'metadata');
const unsupportedFields = [
  'mirror',
  'sources',
  'republish',
  'placement',
  'subject_transform',
  'sealed',
  'no_ack',
  'first_seq',
  'discard_new_per_subject',
  'consumer_limits',
  'allow_msg_counter',
  'allow_atomic',
  'allow_batched',
  'allow_msg_schedules',
];
/** The settings without effect that a program chooses. Clients set the others as they like, so those never conflict. */
const comparedEchoFields = ['storage', 'compression', 'num_replicas', 'discard'] as const;

/** Clients send null, false, 0 or an empty value for a field that the program has not set. */
const isSet = (value: unknown): boolean =>
  typeof value === 'object' && value !== null ? Object.values(value).flat().some(Boolean) : Boolean(value);

/** In JetStream, 0 and -1 both mean no limit. */
const limitOf = (value: unknown): number => Math.max(0, (value ?? 0) as number);

/** The manager checks the ranges of the numbers. */
export function parseStreamSettings(config: StreamConfig): RequestedStreamSettings | JetStreamRefusal {
  const nonNumericField = numberFields.find((name) => typeof (config[name] ?? 0) !== 'number');
  if (nonNumericField !== undefined) return badRequest(`${nonNumericField} must be a number`);
  const mistypedName = findMistypedField(config);
  if (mistypedName !== undefined) return badRequest(`${mistypedName} has the wrong type`);
  const misspeltName = findMisspeltField(config);
  if (misspeltName !== undefined) return invalidJson(`${misspeltName} has an unknown value`);
  const invalidSetting = labelSettingSpecs.find(
    (setting) => config[setting.name] != null && !hasSettingType(setting, config[setting.name]),
  );
  if (invalidSetting !== undefined) return badRequest(`${invalidSetting.name} must be ${invalidSetting.expected}`);
  const { description, metadata: rawMetadata } = config as Pick<RequestedStreamSettings, 'description' | 'metadata'>;
  const metadata = withoutLevels(visibleMetadata(rawMetadata));
  const markerTtlMs = Math.ceil(limitOf(config.subject_delete_marker_ttl) / nanosecondsPerMs);
  return {
    ttlMs: Math.ceil(limitOf(config.max_age) / nanosecondsPerMs),
    history: Math.max(1, limitOf(config.max_msgs_per_subject)),
    maxValueBytes: limitOf(config.max_msg_size),
    maxBytes: limitOf(config.max_bytes),
    ...(description && { description }),
    ...(metadata && { metadata }),
    ...(markerTtlMs > 0 && { markerTtlMs }),
  };
}

/** Why no bucket can have this configuration; undefined if one can. */
export function unsupportedReason(bucket: string, config: StreamConfig, replication: number): string | undefined {
  const { subjects, retention, max_msgs_per_subject: versions, num_replicas: replicas } = config;
  const subject = subjectOf(bucket, '>');
  const field = unsupportedFields.find((field) => isSet(config[field]));
  if (field !== undefined) return `Ringraft does not support the stream setting ${field}`;
  // The PHP client asks for keys of one token. A bucket takes those and all others.
  const isBucketSubject = (only: string): boolean => isDeepStrictEqual(subjects ?? [subject], [only]);
  if (![subject, subjectOf(bucket, '*')].some(isBucketSubject)) return `subjects must contain only ${subject}`;
  if ((retention ?? 'limits') !== 'limits') return 'retention must be "limits"';
  const limit = ['max_msgs', 'max_consumers'].find((field) => limitOf(config[field]) > 0);
  if (limit !== undefined) return `Ringraft does not support the stream setting ${limit}`;
  if (limitOf(versions ?? 1) === 0) return 'max_msgs_per_subject must be set: unlimited history is not supported';
  if (limitOf(replicas) > replication)
    return `num_replicas must be at most ${replication}, the replication factor of this cluster, not ${replicas}`;
  return undefined;
}

/**
 * Describes each requested setting that the bucket does not have. If clients manage the bucket and one has declared it,
 * every setting counts, as in JetStream. Any other bucket may have limits and labels that a program does not mention.
 */
export function describeMismatches(
  config: StreamConfig,
  requested: RequestedStreamSettings,
  bucket: MapBucket,
  managesBuckets: boolean,
): readonly string[] {
  const { name, ttlMs, maxValueBytes, maxBytes = 0, history = 1 } = bucket;
  const echoedConfig = managesBuckets && hasDeclaredSettings(bucket) ? storedEchoedSettings(bucket) : undefined;
  const differs = (requestedValue: unknown, actual: unknown): boolean =>
    (echoedConfig !== undefined || Boolean(requestedValue)) && !isDeepStrictEqual(requestedValue, actual);
  const mismatches: string[] = [];
  if (requested.ttlMs !== ttlMs)
    mismatches.push(`its TTL is ${ttlMs === 0 ? 'none' : `${ttlMs} ms`}, not ${requested.ttlMs} ms`);
  if (requested.history !== history) mismatches.push(`its history is ${history}, not ${requested.history}`);
  if (differs(requested.maxValueBytes, maxValueBytes))
    mismatches.push(
      `its maximum value size is ${maxValueBytes || 'not set'}, not ${requested.maxValueBytes || 'unlimited'}`,
    );
  if (differs(requested.maxBytes, maxBytes))
    mismatches.push(`its maximum size is ${maxBytes || 'not set'}, not ${requested.maxBytes || 'unlimited'}`);
  if (bucket.ordered === true && requested.markerTtlMs !== bucket.markerTtlMs)
    mismatches.push('its marker TTL differs');
  if (differs(requested.description, bucket.description)) mismatches.push('its description differs');
  if (differs(requested.metadata, withoutLevels(visibleMetadata(bucket.metadata))))
    mismatches.push('its metadata differs');
  const requestedValue = echoedSettingsOf(config);
  for (const field of comparedEchoFields) {
    if (echoedConfig !== undefined && echoedConfig[field] !== requestedValue[field])
      mismatches.push(`its ${field} is ${echoedConfig[field]}, not ${requestedValue[field]}`);
  }
  const reason = unsupportedReason(name, withoutPlacement(config), Infinity);
  return reason === undefined ? mismatches : [...mismatches, reason];
}

/** The administrator chooses the replicas and placement of an existing bucket, so a request's values are ignored. */
export const withoutPlacement = (config: StreamConfig): StreamConfig => ({
  ...config,
  num_replicas: null,
  placement: null,
});

/** The settings of an admin command that gives a bucket the requested configuration. `existingBucket` is the bucket, if it exists. */
export function settingsFor(
  config: StreamConfig,
  requested: RequestedStreamSettings,
  existingBucket: MapBucket | undefined,
  map: ClusterMap,
): RequestedBucketSettings {
  if (existingBucket === undefined || existingBucket.ordered === true) {
    const origin = existingBucket?.metadata?.[originMetadataKey];
    const metadata = {
      ...requested.metadata,
      [echoMetadataKey]: encodeEchoedSettings(config, true),
      ...(origin && { [originMetadataKey]: origin }),
    };
    return { description: '', markerTtlMs: 0, ...requested, metadata, ordered: true };
  }
  const { markerTtlMs: _, ...shardedSettings } = requested;
  // An update replaces the labels.
  const settings = { description: '', metadata: {}, ...shardedSettings };
  const echoedConfig = storedEchoedSettings(existingBucket);
  if (echoedConfig === undefined) return settings;
  // `ringraft/kv` has created the bucket. These are the settings without effect that it can choose.
  const { storage, compression, num_replicas: replicas } = echoedSettingsOf(config);
  const echo = encodeEchoedSettings({
    ...echoedConfig,
    storage,
    compression,
    num_replicas: Math.min(replicas, map.replication),
  });
  return { ...settings, metadata: { ...requested.metadata, [echoMetadataKey]: echo } };
}
