/**
 * The entry point of `ringraft/kv`: the interface of `@nats-io/kv` on Ringraft buckets. Every export here is a compatibility
 * promise.
 */
export type { ErrorCode, ErrorDetails, Happened, RingraftError } from '../../base/index.js';
export type { KvCodec, KvCodecs, KvKeyCodec, KvPayloadCodec, Payload } from './codecs.js';
export { JetStreamApiError } from './errors.js';
export { Base64KeyCodec, NoopKvCodecs } from './keys.js';
export { Bucket, Kvm } from './kvm.js';
export {
  defaultBucketOpts,
  type KvDeleteOptions,
  type KvmOptions,
  type KvOptions,
  type KvPurgeOptions,
  type KvPutOptions,
  KvWatchInclude,
  type KvWatchOptions,
} from './options.js';
export type {
  JetStreamClient,
  KV,
  KvEntry,
  KvLimits,
  KvStatus,
  KvWatchEntry,
  Lister,
  NatsConnection,
  PurgeResponse,
  QueuedIterator,
  RoKV,
} from './types.js';
