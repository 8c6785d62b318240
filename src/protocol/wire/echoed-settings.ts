/**
 * The settings of a stream that have no effect on a bucket, such as its storage. Programs compare them with what they asked
 * for, so a bucket that a JetStream client created keeps them in one entry of its metadata. Pure.
 */
import type { MapBucket } from './buckets.js';

export const echoEntry = '_ringraft.stream';
/** Another hidden entry: it identifies the stream that `kvctl move-in` has copied into the bucket. */
export const originEntry = '_ringraft.origin';

/** The value of `originEntry`. It is stored, and kvctl compares it as text. */
export const originOfStream = (stream: string, createdMs: number): string =>
  `${stream} created ${new Date(createdMs).toISOString()}`;

/**
 * A header of a node's response to `STREAM.INFO`, by which `kvctl move-in` knows that its source is not JetStream. Strict
 * clients would fail on an extra field in the body.
 */
export const ringraftHeader = 'Ringraft-Served';

/** nats-server's values for a field that a request leaves out. The positions are stored, and `declaredAt` follows them. */
const defaults = {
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

export type Echoed = typeof defaults;

const names = Object.keys(defaults) as readonly (keyof Echoed)[];
const declaredAt = 10;
const usualDuplicateWindowNs = 120e9;

const words: Partial<Record<keyof Echoed, readonly unknown[]>> = {
  storage: ['file', 'memory'],
  compression: ['none', 's2'],
  discard: ['old', 'new'],
};

/** The name of a field whose value has another type than JetStream's, if there is one. */
export const mistypedField = (config: Readonly<Record<string, unknown>>): string | undefined =>
  names.find((name) => typeof (config[name] ?? defaults[name]) !== typeof defaults[name]);

/** The name of a field with a word that JetStream does not know. Clients could not decode the response that repeats it. */
export const misspeltField = (config: Readonly<Record<string, unknown>>): string | undefined =>
  names.find((name) => config[name] && words[name]?.includes(config[name]) === false);

/** The duplicate window of a stream that sets none. Both are in nanoseconds. */
export const usualDuplicateWindow = (maxAge: number): number =>
  Math.min(usualDuplicateWindowNs, Math.max(0, maxAge) || usualDuplicateWindowNs);

/** The values that nats-server would store for a requested configuration. */
export function echoedOf(config: Readonly<Record<string, unknown>>): Echoed {
  const usual = { ...defaults, duplicate_window: usualDuplicateWindow(config.max_age as number) };
  const echoed = Object.fromEntries(names.map((name) => [name, config[name] || usual[name]])) as Echoed;
  const hasMarkers = (config.subject_delete_marker_ttl as number) > 0;
  return hasMarkers ? { ...echoed, allow_msg_ttl: true, allow_rollup_hdrs: true } : echoed;
}

/** The values as a compact list, since all labels of the cluster share one message. See `isDeclared`. */
export function encodeEchoed(config: Readonly<Record<string, unknown>>, isDeclared = false): string {
  const values = [...Object.values(echoedOf(config)), ...(isDeclared ? [true] : [])];
  return JSON.stringify(values.map((value) => (typeof value === 'boolean' ? Number(value) : value)));
}

function storedIn({ metadata }: Pick<MapBucket, 'metadata'>): readonly unknown[] | undefined {
  try {
    const values: unknown = JSON.parse(metadata?.[echoEntry] ?? 'null');
    return Array.isArray(values) ? values : undefined;
  } catch {
    return undefined;
  }
}

/**
 * Whether a JetStream client has given the bucket all its settings, so that a request without one of them conflicts. Release 0.3
 * opened a bucket for such a request, and programs may rely on that for the buckets that it has stored.
 */
export const isDeclared = (bucket: Pick<MapBucket, 'metadata'>): boolean => storedIn(bucket)?.[declaredAt] === 1;

/** Undefined if no client has chosen such settings, or an administrator has overwritten the entry. */
export function echoedIn(bucket: Pick<MapBucket, 'metadata'>): Echoed | undefined {
  const values = storedIn(bucket);
  if (values === undefined) return undefined;
  const storedAt = (name: keyof Echoed, at: number): unknown =>
    typeof defaults[name] === 'boolean' ? values[at] === 1 : values[at];
  const echoed = Object.fromEntries(names.map((name, at) => [name, storedAt(name, at) ?? defaults[name]]));
  return mistypedField(echoed) === undefined ? (echoed as Echoed) : undefined;
}

/** The metadata that programs see. Undefined instead of empty. */
export function withoutEcho(metadata: MapBucket['metadata']): MapBucket['metadata'] {
  const { [echoEntry]: _, [originEntry]: __, ...own } = metadata ?? {};
  return Object.keys(own).length === 0 ? undefined : own;
}
