/**
 * Gives a new bucket the settings that a program asks for.
 *
 * Invariant: each setting is honoured, refused, or named in a warning. It is refused only for a new bucket, because
 * `@nats-io/kv` opens an existing bucket whatever its settings are.
 */
import { isDeepStrictEqual } from 'node:util';
import { messageOf, warnOnce } from '../../base/index.js';
import { echoEntry, encodeEchoed } from '../../protocol/wire/index.js';
import type { BucketCommand, Cluster } from './cluster.js';
import { isStoreError, refused } from './errors.js';
import type { OptionsOfCall } from './options.js';
import { type Settings, settingsOf } from './status.js';

export type BucketOptions = OptionsOfCall['bucket'];

const unservedOptions = ['mirror', 'sources', 'republish', 'placement', 'placementCluster'] as const;
const echoedSettings = ['storage', 'compression', 'replicas'] as const;

export const namesOtherStream = (bucket: string, { streamName }: BucketOptions): boolean =>
  (streamName ?? `KV_${bucket}`) !== `KV_${bucket}`;

/** As in JetStream, 0 and -1 both mean no limit. */
const limitOf = (given: number | undefined, none: number): number | undefined =>
  given == null ? undefined : given > 0 ? given : none;

/** A status has an empty `placement` and `republish`, and programs pass it on as the options of another bucket. */
const isSet = (value: unknown): boolean =>
  typeof value === 'object' && value !== null ? Object.values(value).some(isSet) : Boolean(value);

const unservedIn = (options: BucketOptions): readonly string[] =>
  unservedOptions.filter((name) => isSet(options[name]));

/** The settings that the options name, in the form of a status. */
function wantedSettings(options: BucketOptions): Partial<Settings> {
  const { ordered, description, metadata, ttl, compression, max_bytes, maxBucketSize } = options;
  const storage = options.storage ?? options.backingStore;
  const all = {
    ordered,
    description,
    metadata,
    ttl,
    history: limitOf(options.history, 1),
    maxValueSize: limitOf(options.maxValueSize, -1),
    max_bytes: limitOf((max_bytes ?? 0) > 0 ? max_bytes : (maxBucketSize ?? max_bytes), -1),
    markerTTL: limitOf(options.markerTTL, 0),
    replicas: limitOf(Math.floor(Number(options.replicas)) || undefined, 1),
    storage: storage == null ? undefined : String(storage).toLowerCase() === 'memory' ? 'memory' : 'file',
    compression: compression == null ? undefined : Boolean(compression) && String(compression) !== 'none',
  };
  return Object.fromEntries(Object.entries(all).filter(([, value]) => value != null));
}

/** Never rejects, because the bucket can be used whatever its settings are. */
export async function warnOfOtherSettings(cluster: Cluster, name: string, options: BucketOptions): Promise<void> {
  const differences = unservedIn(options).map((option) => `${option} is not supported`);
  const wanted = Object.entries(wantedSettings(options)).filter(([option, value]) => option !== 'ordered' || !value);
  try {
    const described = wanted.length === 0 ? undefined : await cluster.describe(name);
    for (const [option, value] of wanted) {
      const actual = described && settingsOf(described)[option as keyof Settings];
      const isMet = option === 'replicas' && (value as number) <= (described?.replication ?? 0);
      if (isMet || isDeepStrictEqual(actual, value)) continue;
      differences.push(`${option} is ${JSON.stringify(actual)}, not ${JSON.stringify(value)}`);
    }
  } catch (error) {
    differences.push(`its ${wanted.map(([option]) => option).join(', ')} could not be read: ${messageOf(error)}`);
  }
  if (differences.length > 0)
    warnOnce(`bucket ${name} already exists and keeps its settings: ${differences.join('; ')}`);
}

/** The hidden metadata for settings without effect. It is left out if the nodes report the same without it. */
function echoOf(wanted: Partial<Settings>, isOrdered: boolean, replication: number): Record<string, string> {
  const { storage = 'file', compression = false, replicas = replication, ttl = 0 } = wanted;
  if (storage === 'file' && !compression && replicas >= replication) return {};
  const config = {
    storage,
    compression: compression ? 's2' : 'none',
    num_replicas: Math.min(replicas, replication),
    allow_direct: true,
    allow_rollup_hdrs: true,
    allow_msg_ttl: true,
    deny_delete: true,
    deny_purge: !isOrdered,
    discard: 'new',
    max_age: ttl * 1_000_000,
  };
  return { [echoEntry]: encodeEchoed(config) };
}

/** Only an ordered bucket has markers, and a quota that is not divided among shards. */
const needsOrder = ({ ordered, markerTTL = 0, max_bytes = -1 }: Partial<Settings>): boolean =>
  ordered ?? (markerTTL > 0 || max_bytes > 0);

function commandOf(name: string, wanted: Partial<Settings>, replication: number): BucketCommand {
  const { history, ttl, maxValueSize = -1, max_bytes = -1, markerTTL = 0, description } = wanted;
  const ordered = needsOrder(wanted);
  const metadata = { ...wanted.metadata, ...echoOf(wanted, ordered, replication) };
  return {
    op: 'createBucket',
    name,
    ...(history ? { history } : {}),
    ...(ttl ? { ttlMs: ttl } : {}),
    ...(maxValueSize > 0 && { maxValueBytes: maxValueSize }),
    ...(ordered && { ordered }),
    ...(ordered && markerTTL > 0 && { markerTtlMs: markerTTL }),
    ...(max_bytes > 0 && { maxBytes: max_bytes }),
    ...(description ? { description } : {}),
    ...(Object.keys(metadata).length > 0 && { metadata }),
  };
}

/**
 * Earlier releases created a bucket without these settings. So if the cluster cannot store them, because of their size or
 * its feature level, they are given up group by group.
 */
const dispensableSettings = [echoedSettings, ['description', 'metadata'], ['markerTTL']] as const;

/** Rejects with CONFLICT as its cause if the bucket exists. */
export async function createBucket(cluster: Cluster, name: string, options: BucketOptions): Promise<void> {
  const [unserved] = namesOtherStream(name, options) ? ['streamName'] : unservedIn(options);
  if (unserved !== undefined) throw refused(`Ringraft does not support the bucket option ${unserved}`, unserved);
  const instead = `kvctl bucket create ${name}`;
  const wanted = wantedSettings(options);
  const { replicas = 1, markerTTL = 0, storage, compression } = wanted;
  const mayEcho = wanted.replicas !== undefined || storage === 'memory' || compression === true;
  const replication = mayEcho ? await cluster.replication(instead) : 1;
  const groups = dispensableSettings.filter((group) => group[0] !== 'markerTTL' || wanted.ordered === undefined);
  const warnings: string[] = [];
  for (let command = commandOf(name, wanted, replication); ; ) {
    try {
      await cluster.order(command, instead);
      break;
    } catch (error) {
      if (!(isStoreError(error, 'BAD_REQUEST') || isStoreError(error, 'TOO_LARGE'))) throw error;
      const failed = command;
      let given: readonly (keyof Settings)[] = [];
      while (isDeepStrictEqual(command, failed)) {
        const group: readonly (keyof Settings)[] | undefined = groups.shift();
        if (group === undefined) throw error;
        given = group.filter((setting) => wanted[setting]);
        for (const setting of group) delete wanted[setting];
        command = commandOf(name, wanted, replication);
      }
      warnings.push(`was created without its ${given.join(' and ')}: ${messageOf(error)}`);
    }
  }
  if (markerTTL > 0 && wanted.ordered === false)
    warnings.push('is not ordered, so it has no markers and markerTTL is ignored');
  if (replicas > replication)
    warnings.push(`has the cluster's replication factor ${replication}, not ${replicas} replicas`);
  for (const warning of warnings) warnOnce(`bucket ${name} ${warning}`);
}
