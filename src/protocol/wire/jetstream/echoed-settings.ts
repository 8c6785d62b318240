/**
 * The settings of a stream that have no effect on a bucket, such as its storage. Programs compare them with what they asked
 * for, so a bucket that a JetStream client created keeps them in one entry of its metadata. Pure.
 */
import type { MapBucket } from '../buckets/buckets.js';

export const echoMetadataKey = '_ringraft.stream';
/** Another hidden entry: it identifies the stream that `kvctl move-in` has copied into the bucket. */
export const originMetadataKey = '_ringraft.origin';

/** The value of `originMetadataKey`. It is stored, and kvctl compares it as text. */
export const originOfStream = (stream: string, createdMs: number): string =>
  `${stream} created ${new Date(createdMs).toISOString()}`;

/**
 * A header of a node's response to `STREAM.INFO`, by which `kvctl move-in` knows that its source is not JetStream. Strict
 * clients would fail on an extra field in the body.
 */
export const ringraftHeader = 'Ringraft-Served';

/** nats-server's values for a field that a request leaves out. The positions are stored, and `declaredFlagIndex` follows them. */
const streamDefaults = {
  num_replicas: 1,
  storage: 'file',
  compression: 'none',
  allow_direct: false,
  deny_delete: false,
  deny_purge: false,
  allow_rollup_hdrs: false,
  allow_msg_ttl: false,
  discard: 'old',
  duplicate_window: 0,
};

export type EchoedStreamSettings = typeof streamDefaults;

const settingNames = Object.keys(streamDefaults) as readonly (keyof EchoedStreamSettings)[];
const declaredFlagIndex = 10;
const defaultDuplicateWindowNs = 120e9;

const allowedValues: Partial<Record<keyof EchoedStreamSettings, readonly unknown[]>> = {
  storage: ['file', 'memory'],
  compression: ['none', 's2'],
  discard: ['old', 'new'],
};

/** The name of a field whose value has another type than JetStream's, if there is one. */
export const findMistypedField = (config: Readonly<Record<string, unknown>>): string | undefined =>
  settingNames.find((name) => typeof (config[name] ?? streamDefaults[name]) !== typeof streamDefaults[name]);

/** The name of a field with a word that JetStream does not know. Clients could not decode the response that repeats it. */
export const findMisspeltField = (config: Readonly<Record<string, unknown>>): string | undefined =>
  settingNames.find((name) => config[name] && allowedValues[name]?.includes(config[name]) === false);

/** The duplicate window of a stream that sets none. Both are in nanoseconds. */
export const defaultDuplicateWindow = (maxAge: number): number =>
  Math.min(defaultDuplicateWindowNs, Math.max(0, maxAge) || defaultDuplicateWindowNs);

/** The values that nats-server would store for a requested configuration. */
export function echoedSettingsOf(config: Readonly<Record<string, unknown>>): EchoedStreamSettings {
  const effectiveDefaults = { ...streamDefaults, duplicate_window: defaultDuplicateWindow(config.max_age as number) };
  const settings = Object.fromEntries(
    settingNames.map((name) => [name, config[name] || effectiveDefaults[name]]),
  ) as EchoedStreamSettings;
  const hasMarkers = (config.subject_delete_marker_ttl as number) > 0;
  return hasMarkers ? { ...settings, allow_msg_ttl: true, allow_rollup_hdrs: true } : settings;
}

/** The values as a compact list, since all labels of the cluster share one message. See `isDeclared`. */
export function encodeEchoedSettings(config: Readonly<Record<string, unknown>>, isDeclared = false): string {
  const values = [...Object.values(echoedSettingsOf(config)), ...(isDeclared ? [true] : [])];
  return JSON.stringify(values.map((value) => (typeof value === 'boolean' ? Number(value) : value)));
}

function storedValuesOf({ metadata }: Pick<MapBucket, 'metadata'>): readonly unknown[] | undefined {
  try {
    const values: unknown = JSON.parse(metadata?.[echoMetadataKey] ?? 'null');
    return Array.isArray(values) ? values : undefined;
  } catch {
    return undefined;
  }
}

/**
 * Whether a JetStream client has given the bucket all its settings, so that a request without one of them conflicts. A bucket
 * that was stored without this flag is opened for such a request.
 */
export const hasDeclaredSettings = (bucket: Pick<MapBucket, 'metadata'>): boolean =>
  storedValuesOf(bucket)?.[declaredFlagIndex] === 1;

/** Undefined if no client has chosen such settings, or an administrator has overwritten the entry. */
export function storedEchoedSettings(bucket: Pick<MapBucket, 'metadata'>): EchoedStreamSettings | undefined {
  const values = storedValuesOf(bucket);
  if (values === undefined) return undefined;
  const storedValueAt = (name: keyof EchoedStreamSettings, index: number): unknown =>
    typeof streamDefaults[name] === 'boolean' ? values[index] === 1 : values[index];
  const settings = Object.fromEntries(
    settingNames.map((name, index) => [name, storedValueAt(name, index) ?? streamDefaults[name]]),
  );
  return findMistypedField(settings) === undefined ? (settings as EchoedStreamSettings) : undefined;
}

/** The metadata that programs see. Undefined instead of empty. */
export function visibleMetadata(metadata: MapBucket['metadata']): MapBucket['metadata'] {
  const { [echoMetadataKey]: _, [originMetadataKey]: __, ...userMetadata } = metadata ?? {};
  return Object.keys(userMetadata).length === 0 ? undefined : userMetadata;
}
