/** Compares the configuration of a requested stream with a bucket, and translates it into bucket settings. Pure. */

import { isDeepStrictEqual } from 'node:util';
import { supports } from '../../base/index.js';
import {
  bucketSettingList,
  type ClusterMap,
  echoEntry,
  echoedIn,
  echoedOf,
  encodeEchoed,
  hasSettingType,
  isDeclared,
  levelOf,
  type MapBucket,
  misspeltField,
  mistypedField,
  originEntry,
  type RequestedBucketSettings,
  withoutEcho,
} from '../../protocol/wire/index.js';
import { withoutLevels } from './api-level.js';
import { badRequest, invalidJson, type Refusal } from './errors.js';
import { nanosecondsOfMs, subjectOf } from './streams.js';

/** The body of `STREAM.CREATE` or `STREAM.UPDATE`. */
export type StreamConfig = Readonly<Record<string, unknown>>;

export type WantedSettings = Required<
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
const labelSettings = bucketSettingList.filter(({ feature }) => feature === 'bucketLabels');
const unservedFields = [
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
const chosenFields = ['storage', 'compression', 'num_replicas', 'discard'] as const;

/** Clients send null, false, 0 or an empty value for a field that the program has not set. */
const isSet = (value: unknown): boolean =>
  typeof value === 'object' && value !== null ? Object.values(value).some(Boolean) : Boolean(value);

/** In JetStream, 0 and -1 both mean no limit. */
const limitOf = (value: unknown): number => Math.max(0, (value ?? 0) as number);

/** The manager checks the ranges of the numbers. */
export function wantedSettings(config: StreamConfig): WantedSettings | Refusal {
  const notNumber = numberFields.find((name) => typeof (config[name] ?? 0) !== 'number');
  if (notNumber !== undefined) return badRequest(`${notNumber} must be a number`);
  const mistyped = mistypedField(config);
  if (mistyped !== undefined) return badRequest(`${mistyped} has the wrong type`);
  const misspelt = misspeltField(config);
  if (misspelt !== undefined) return invalidJson(`${misspelt} has an unknown value`);
  const wrong = labelSettings.find(
    (setting) => config[setting.name] != null && !hasSettingType(setting, config[setting.name]),
  );
  if (wrong !== undefined) return badRequest(`${wrong.name} must be ${wrong.expected}`);
  const { description, metadata: given } = config as Pick<WantedSettings, 'description' | 'metadata'>;
  const metadata = withoutLevels(withoutEcho(given));
  const markerTtlMs = Math.ceil(limitOf(config.subject_delete_marker_ttl) / nanosecondsOfMs);
  return {
    ttlMs: Math.ceil(limitOf(config.max_age) / nanosecondsOfMs),
    history: Math.max(1, limitOf(config.max_msgs_per_subject)),
    maxValueBytes: limitOf(config.max_msg_size),
    maxBytes: limitOf(config.max_bytes),
    ...(description && { description }),
    ...(metadata && { metadata }),
    ...(markerTtlMs > 0 && { markerTtlMs }),
  };
}

/** Why no bucket can have this configuration; undefined if one can. */
export function whyUnserved(bucket: string, config: StreamConfig, replication: number): string | undefined {
  const { subjects, retention, max_msgs_per_subject: versions, num_replicas: replicas } = config;
  const subject = subjectOf(bucket, '>');
  const field = unservedFields.find((field) => isSet(config[field]));
  if (field !== undefined) return `Ringraft does not support the stream setting ${field}`;
  if (!isDeepStrictEqual(subjects ?? [subject], [subject])) return `subjects must contain only ${subject}`;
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
export function differences(
  config: StreamConfig,
  wanted: WantedSettings,
  bucket: MapBucket,
  managesBuckets: boolean,
): readonly string[] {
  const { name, ttlMs, maxValueBytes, maxBytes = 0, history = 1 } = bucket;
  const echoed = managesBuckets && isDeclared(bucket) ? echoedIn(bucket) : undefined;
  const differs = (asked: unknown, actual: unknown): boolean =>
    (echoed !== undefined || Boolean(asked)) && !isDeepStrictEqual(asked, actual);
  const found: string[] = [];
  if (wanted.ttlMs !== ttlMs) found.push(`its TTL is ${ttlMs === 0 ? 'none' : `${ttlMs} ms`}, not ${wanted.ttlMs} ms`);
  if (wanted.history !== history) found.push(`its history is ${history}, not ${wanted.history}`);
  if (differs(wanted.maxValueBytes, maxValueBytes))
    found.push(`its maximum value size is ${maxValueBytes || 'not set'}, not ${wanted.maxValueBytes || 'unlimited'}`);
  if (differs(wanted.maxBytes, maxBytes))
    found.push(`its maximum size is ${maxBytes || 'not set'}, not ${wanted.maxBytes || 'unlimited'}`);
  if (bucket.ordered === true && wanted.markerTtlMs !== bucket.markerTtlMs) found.push('its marker TTL differs');
  if (differs(wanted.description, bucket.description)) found.push('its description differs');
  if (differs(wanted.metadata, withoutLevels(withoutEcho(bucket.metadata)))) found.push('its metadata differs');
  const asked = echoedOf(config);
  for (const field of chosenFields) {
    if (echoed !== undefined && echoed[field] !== asked[field])
      found.push(`its ${field} is ${echoed[field]}, not ${asked[field]}`);
  }
  const why = whyUnserved(name, withoutPlacement(config), Infinity);
  return why === undefined ? found : [...found, why];
}

/** The administrator chooses the replicas and placement of an existing bucket, so a request's values are ignored. */
export const withoutPlacement = (config: StreamConfig): StreamConfig => ({
  ...config,
  num_replicas: null,
  placement: null,
});

/** The settings of an admin command that gives a bucket the requested configuration. `known` is the bucket, if it exists. */
export function settingsFor(
  config: StreamConfig,
  wanted: WantedSettings,
  known: MapBucket | undefined,
  map: ClusterMap,
): RequestedBucketSettings {
  if (known === undefined || known.ordered === true) {
    const origin = known?.metadata?.[originEntry];
    const metadata = {
      ...wanted.metadata,
      [echoEntry]: encodeEchoed(config, supports(levelOf(map), 'declaredBuckets')),
      ...(origin && { [originEntry]: origin }),
    };
    return { description: '', markerTtlMs: 0, ...wanted, metadata, ordered: true };
  }
  // An update replaces the labels. A manager of release 0.2 refuses these fields, so they are sent only if needed.
  const { markerTtlMs: _, ...ofSharded } = wanted;
  const settings = {
    ...(known.description && { description: '' }),
    ...(known.metadata && { metadata: {} }),
    ...ofSharded,
  };
  const echoed = echoedIn(known);
  if (echoed === undefined) return settings;
  // `ringraft/kv` has created the bucket. These are the settings without effect that it can choose.
  const { storage, compression, num_replicas: replicas } = echoedOf(config);
  const echo = encodeEchoed({ ...echoed, storage, compression, num_replicas: Math.min(replicas, map.replication) });
  return { ...settings, metadata: { ...wanted.metadata, [echoEntry]: echo } };
}
