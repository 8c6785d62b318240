/** Describes a bucket in the terms of `@nats-io/kv`, with the settings that the nodes report to JetStream clients. Pure. */
import { type MapBucket, storedEchoedSettings, visibleMetadata } from '../../protocol/wire/index.js';
import type { KvStatus } from './types.js';

export type DescribedBucket = { readonly bucket: MapBucket; readonly replication: number };
export type KvBucketTotals = Pick<KvStatus, 'values' | 'size'>;

const nanosecondsPerMs = 1_000_000;

export function settingsOf({ bucket, replication }: DescribedBucket) {
  const { ttlMs, maxValueBytes, history = 1, maxBytes = -1, markerTtlMs = 0, description = '' } = bucket;
  const echoedConfig = storedEchoedSettings(bucket);
  return {
    ordered: bucket.ordered === true,
    description,
    metadata: { ...visibleMetadata(bucket.metadata) },
    markerTTL: markerTtlMs,
    max_bytes: maxBytes,
    history,
    ttl: ttlMs,
    replicas: echoedConfig?.num_replicas ?? replication,
    maxValueSize: maxValueBytes === 0 ? -1 : maxValueBytes,
    storage: echoedConfig?.storage === 'memory' ? 'memory' : 'file',
    compression: (echoedConfig?.compression ?? 'none') !== 'none',
  } satisfies Partial<KvStatus>;
}

export type KvBucketSettings = ReturnType<typeof settingsOf>;

export function statusOf(described: DescribedBucket, totals: KvBucketTotals): KvStatus {
  const { name, createdAtMs = 0 } = described.bucket;
  const settings = settingsOf(described);
  return {
    bucket: name,
    ...settings,
    ...totals,
    placement: { cluster: '', tags: [] },
    republish: { src: '', dest: '' },
    backingStore: settings.storage,
    maxBucketSize: settings.max_bytes,
    placementCluster: '',
    streamInfo: {
      config: {
        name: `KV_${name}`,
        subjects: [`$KV.${name}.>`],
        description: settings.description,
        metadata: settings.metadata,
        max_msgs_per_subject: settings.history,
        max_bytes: settings.max_bytes,
        max_msg_size: settings.maxValueSize,
        max_age: settings.ttl * nanosecondsPerMs,
        subject_delete_marker_ttl: settings.markerTTL * nanosecondsPerMs,
        num_replicas: settings.replicas,
        storage: settings.storage,
        compression: settings.compression ? 's2' : 'none',
      },
      created: new Date(createdAtMs).toISOString(),
      state: { messages: totals.values, bytes: totals.size },
    },
  };
}
