/**
 * Gives a new bucket the settings that a program asks for.
 *
 * Invariant: each setting is honoured, refused, or named in a warning. It is refused only for a new bucket, because
 * `@nats-io/kv` opens an existing bucket whatever its settings are.
 */
import { isDeepStrictEqual } from 'node:util';
import { messageOf, warnOnce } from '../../base/index.js';
import { bucketCreateCommand, echoMetadataKey, encodeEchoedSettings } from '../../protocol/wire/index.js';
import type { KvBucketCommand, KvClusterClient } from './cluster-client.js';
import { badRequestError, isStoreError } from './errors.js';
import type { OptionsOfCall } from './options.js';
import { type KvBucketSettings, settingsOf } from './status.js';

export type BucketOptions = OptionsOfCall['bucket'];

const unsupportedOptions = ['mirror', 'sources', 'republish', 'placement', 'placementCluster'] as const;
const settingsWithoutEffect = ['storage', 'compression', 'replicas'] as const;

export const namesOtherStream = (bucket: string, { streamName }: BucketOptions): boolean =>
  (streamName ?? `KV_${bucket}`) !== `KV_${bucket}`;

/** As in JetStream, 0 and -1 both mean no limit. */
const limitOf = (limit: number | undefined, unlimitedValue: number): number | undefined =>
  limit == null ? undefined : limit > 0 ? limit : unlimitedValue;

/** A status has an empty `placement` and `republish`, and programs pass it on as the options of another bucket. */
const isSet = (value: unknown): boolean =>
  typeof value === 'object' && value !== null ? Object.values(value).some(isSet) : Boolean(value);

const unsupportedOptionsIn = (options: BucketOptions): readonly string[] =>
  unsupportedOptions.filter((name) => isSet(options[name]));

/** The settings that the options name, in the form of a status. */
function requestedSettings(options: BucketOptions): Partial<KvBucketSettings> {
  const { kind, description, metadata, ttl, compression, max_bytes, maxBucketSize } = options;
  const storage = options.storage ?? options.backingStore;
  const settings = {
    ordered: kind && kind === 'ordered',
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
  return Object.fromEntries(Object.entries(settings).filter(([, value]) => value != null));
}

/** Never rejects, because the bucket can be used whatever its settings are. */
export async function warnIfSettingsDiffer(
  cluster: KvClusterClient,
  name: string,
  options: BucketOptions,
): Promise<void> {
  const differences = unsupportedOptionsIn(options).map((option) => `${option} is not supported`);
  const requested = Object.entries(requestedSettings(options)).filter(
    ([option, value]) => option !== 'ordered' || !value,
  );
  try {
    const described = requested.length === 0 ? undefined : await cluster.describe(name);
    for (const [option, value] of requested) {
      const actual = described && settingsOf(described)[option as keyof KvBucketSettings];
      const isSatisfied = option === 'replicas' && (value as number) <= (described?.replication ?? 0);
      if (isSatisfied || isDeepStrictEqual(actual, value)) continue;
      differences.push(`${option} is ${JSON.stringify(actual)}, not ${JSON.stringify(value)}`);
    }
  } catch (error) {
    differences.push(`its ${requested.map(([option]) => option).join(', ')} could not be read: ${messageOf(error)}`);
  }
  if (differences.length > 0)
    warnOnce(`bucket ${name} already exists and keeps its settings: ${differences.join('; ')}`);
}

/** The hidden metadata for settings without effect. It is left out if the nodes report the same without it. */
function echoMetadataOf(
  requested: Partial<KvBucketSettings>,
  isOrdered: boolean,
  replication: number,
): Record<string, string> {
  const { storage = 'file', compression = false, replicas = replication, ttl = 0 } = requested;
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
  return { [echoMetadataKey]: encodeEchoedSettings(config) };
}

function createCommandOf(
  name: string,
  requested: Partial<KvBucketSettings>,
  replication: number,
): Extract<KvBucketCommand, { readonly op: 'createBucket' }> {
  const { ordered = true, history, ttl, maxValueSize = -1, max_bytes = -1, markerTTL = 0, description } = requested;
  const metadata = { ...requested.metadata, ...echoMetadataOf(requested, ordered, replication) };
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

/** A bucket works without these settings. If the cluster cannot store them, they are given up group by group. */
const optionalSettingGroups = [settingsWithoutEffect, ['description', 'metadata']] as const;

/** Rejects with CONFLICT as its cause if the bucket exists. */
export async function createBucket(cluster: KvClusterClient, name: string, options: BucketOptions): Promise<void> {
  const [unsupportedOption] = namesOtherStream(name, options) ? ['streamName'] : unsupportedOptionsIn(options);
  if (unsupportedOption !== undefined)
    throw badRequestError(`Ringraft does not support the bucket option ${unsupportedOption}`, unsupportedOption);
  const requested = requestedSettings(options);
  const kvctlCommand = bucketCreateCommand(name, createCommandOf(name, requested, 1));
  const { replicas = 1, markerTTL = 0, storage, compression } = requested;
  const needsReplicationFactor = requested.replicas !== undefined || storage === 'memory' || compression === true;
  const replication = needsReplicationFactor ? await cluster.fetchReplicationFactor(kvctlCommand) : 1;
  const groups = [...optionalSettingGroups];
  const warnings: string[] = [];
  for (let command = createCommandOf(name, requested, replication); ;) {
    try {
      await cluster.runCommand(command, kvctlCommand);
      break;
    } catch (error) {
      if (!(isStoreError(error, 'BAD_REQUEST') || isStoreError(error, 'TOO_LARGE'))) throw error;
      const failedCommand = command;
      let droppedSettings: readonly (keyof KvBucketSettings)[] = [];
      while (isDeepStrictEqual(command, failedCommand)) {
        const group: readonly (keyof KvBucketSettings)[] | undefined = groups.shift();
        if (group === undefined) throw error;
        droppedSettings = group.filter((setting) => requested[setting]);
        for (const setting of group) delete requested[setting];
        command = createCommandOf(name, requested, replication);
      }
      warnings.push(`was created without its ${droppedSettings.join(' and ')}: ${messageOf(error)}`);
    }
  }
  if (markerTTL > 0 && requested.ordered === false)
    warnings.push('is not ordered, so it has no markers and markerTTL is ignored');
  if (replicas > replication)
    warnings.push(`has the cluster's replication factor ${replication}, not ${replicas} replicas`);
  for (const warning of warnings) warnOnce(`bucket ${name} ${warning}`);
}
