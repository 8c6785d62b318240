/** Compares the configuration of a requested stream with a bucket, and translates it into bucket settings. Pure. */

import { isDeepStrictEqual } from 'node:util';
import {
  bucketSettingList,
  echoEntry,
  encodeEchoed,
  hasSettingType,
  type MapBucket,
  mistypedField,
  originEntry,
  type RequestedBucketSettings,
  withoutEcho,
} from '../../protocol/wire/index.js';
import { badRequest, type Refusal } from './errors.js';
import { nanosecondsOfMs, streamOf, subjectOf } from './streams.js';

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
  'subject_delete_marker_ttl',
];
const labelSettings = bucketSettingList.filter(({ feature }) => feature === 'bucketLabels');
const copyingFields = ['mirror', 'sources', 'republish'];
const unservedFields = [
  ...copyingFields,
  'placement',
  'subject_transform',
  'sealed',
  'no_ack',
  'first_seq',
  'discard_new_per_subject',
];

/** Clients send null, false, 0 or an empty value for a field that the program has not set. */
const isSet = (value: unknown): boolean =>
  typeof value === 'object' && value !== null ? Object.values(value).some(Boolean) : Boolean(value);

/** In JetStream, 0 and -1 both mean no limit. */
const limitOf = (value: unknown): number => Math.max(0, (value ?? 0) as number);

/** The manager checks the ranges of the numbers. */
export function wantedSettings(config: StreamConfig): WantedSettings | Refusal {
  const notNumber = numberFields.find((name) => typeof (config[name] ?? 0) !== 'number');
  if (notNumber !== undefined) return badRequest(`${notNumber} is not a number`);
  const mistyped = mistypedField(config);
  if (mistyped !== undefined) return badRequest(`${mistyped} has the wrong type`);
  const wrong = labelSettings.find(
    (setting) => config[setting.name] != null && !hasSettingType(setting, config[setting.name]),
  );
  if (wrong !== undefined) return badRequest(`${wrong.name} must be ${wrong.expected}`);
  const { description, metadata: given } = config as Pick<WantedSettings, 'description' | 'metadata'>;
  const metadata = withoutEcho(given);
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
  const { name, subjects, retention, max_msgs_per_subject: versions, num_replicas: replicas } = config;
  const subject = subjectOf(bucket, '>');
  const field = unservedFields.find((field) => isSet(config[field]));
  if (field !== undefined) return `a bucket of Ringraft has no ${field}`;
  if ((name ?? streamOf(bucket)) !== streamOf(bucket)) return 'the name in the request is not that in its subject';
  if (!isDeepStrictEqual(subjects ?? [subject], [subject])) return `the only subject of this bucket is ${subject}`;
  if ((retention ?? 'limits') !== 'limits') return 'the retention of a bucket is limits';
  if (limitOf(config.max_msgs) > 0) return 'a bucket of Ringraft has no max_msgs';
  if (limitOf(versions ?? 1) === 0) return 'max_msgs_per_subject must be set: a bucket has no unlimited history';
  if (limitOf(replicas) > replication)
    return `every bucket of this cluster has ${replication} replicas, not ${replicas}`;
  return undefined;
}

/** Describes each requested setting that the bucket does not have. A request that sets no size accepts any. */
export function differences(config: StreamConfig, wanted: WantedSettings, bucket: MapBucket): readonly string[] {
  const { ttlMs, maxValueBytes, maxBytes, history = 1 } = bucket;
  const found: string[] = [];
  if (wanted.ttlMs !== ttlMs)
    found.push(`its time to live is ${ttlMs === 0 ? 'none' : `${ttlMs} ms`}, not ${wanted.ttlMs} ms`);
  if (wanted.history !== history) found.push(`its history is ${history}, not ${wanted.history}`);
  if (wanted.maxValueBytes > 0 && wanted.maxValueBytes !== maxValueBytes) {
    found.push(`its values have at most ${maxValueBytes || 'the usual'} bytes, not ${wanted.maxValueBytes}`);
  }
  if (wanted.maxBytes > 0 && wanted.maxBytes !== maxBytes) {
    found.push(
      maxBytes === undefined ? 'its size has no limit' : `it holds at most ${maxBytes} bytes, not ${wanted.maxBytes}`,
    );
  }
  if (copyingFields.some((field) => isSet(config[field])))
    found.push('it has no mirror, no sources and no republishing');
  if (bucket.ordered === true && wanted.markerTtlMs !== bucket.markerTtlMs) found.push('its markers have another TTL');
  const labels = { description: bucket.description, metadata: withoutEcho(bucket.metadata) };
  for (const name of ['description', 'metadata'] as const) {
    if (wanted[name] !== undefined && !isDeepStrictEqual(wanted[name], labels[name])) found.push(`its ${name} differs`);
  }
  return found;
}

/** The settings of an admin command that gives a bucket the requested configuration. `known` is the bucket, if it exists. */
export function settingsFor(
  config: StreamConfig,
  wanted: WantedSettings,
  known: MapBucket | undefined,
): RequestedBucketSettings {
  if (known === undefined || known.ordered === true) {
    const origin = known?.metadata?.[originEntry];
    const metadata = {
      ...wanted.metadata,
      [echoEntry]: encodeEchoed(config),
      ...(origin && { [originEntry]: origin }),
    };
    return { description: '', markerTtlMs: 0, ...wanted, metadata, ordered: true };
  }
  // An update replaces the labels. A manager of release 0.2 refuses these fields, so they are sent only if needed.
  const { markerTtlMs: _, ...ofSharded } = wanted;
  return { ...(known.description && { description: '' }), ...(known.metadata && { metadata: {} }), ...ofSharded };
}
