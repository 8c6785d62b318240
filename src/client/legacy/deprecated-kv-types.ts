/** Internal types that release 0.3 exported from `ringraft/kv`. The rules of deprecated-types.ts apply. */
export type { BucketKey, BucketValue, ExactOptionsOf, OptionKind, OptionsOf, TypeOfKind } from '../../base/options.js';
export type { JetStreamError } from '../../protocol/wire/jetstream/jetstream-errors.js';
export type { BucketOptions } from '../nats-kv/creation.js';
export type { AllOf, OptionsOfCall, Writable } from '../nats-kv/options.js';
