/** Error responses of the JetStream API: the store's errors, and operations that this domain does not support. */
import type { RingraftError } from '../../base/index.js';
import { type JetStreamError, jetStreamErrorOf } from '../../protocol/wire/index.js';

export type JetStreamRefusal = { readonly error: JetStreamError };

const refusal = (code: number, errCode: number, description: string): JetStreamRefusal => ({
  error: { code, err_code: errCode, description },
});

export const messageNotFound = refusal(404, 10037, 'no message found');
export const streamNotFound = refusal(404, 10059, 'stream not found');
export const consumerNotFound = refusal(404, 10014, 'consumer not found');
export const consumerDoesNotExist = refusal(400, 10149, 'consumer does not exist');
export const batchPublishDisabled = refusal(400, 10205, 'batch publish is disabled');
export const filterMismatch = refusal(
  400,
  10131,
  'Consumer create request did not match filtered subject from create subject',
);
export const pushOnlyRefusals = {
  heartbeat: refusal(400, 10088, 'consumer idle heartbeat requires a push based consumer'),
  flowControl: refusal(400, 10089, 'consumer flow control requires a push based consumer'),
} as const;
export const streamMismatch = refusal(400, 10060, 'expected stream does not match');
export const storageTypeMismatch = refusal(500, 10052, 'stream configuration update can not change storage type');
export const mirrorDirectWithoutMirror = refusal(500, 10052, 'stream has no mirror but does have mirror direct');
export const streamNameMismatch = refusal(400, 10056, 'stream name in subject does not match request');
export const apiLevelRequired = refusal(412, 10185, 'JetStream minimum api level required');
export const invalidTtl = refusal(400, 10165, 'invalid per-message TTL');
export const missingSequence = refusal(400, 10193, 'missing sequence for expected last sequence per subject');
export const rollupFailed = (reason: string): JetStreamRefusal => refusal(500, 10111, reason);
export const invalidPolicy = (reason: string): JetStreamRefusal => refusal(400, 10094, reason);
export const invalidJson = (reason: string): JetStreamRefusal => refusal(400, 10025, `invalid JSON: ${reason}`);
export const badRequest = (description: string): JetStreamRefusal => refusal(400, 10003, description);
export const configMismatch = (description: string): JetStreamRefusal =>
  refusal(400, 10058, `stream name already in use with a different configuration: ${description}`);

/**
 * The JetStream error codes for unsupported operations, by subject prefix. These codes allow a free-form description.
 */
const unsupportedErrorCodes = {
  'CONSUMER.': 10012,
  'STREAM.CREATE.': 10049,
  'STREAM.UPDATE.': 10069,
  'STREAM.DELETE.': 10050,
  'STREAM.PURGE.': 10110,
  'STREAM.MSG.DELETE.': 10057,
} as const;
const generalErrorCode = 10051;

export function unsupported(operation: string, description: string): JetStreamRefusal {
  const match = Object.entries(unsupportedErrorCodes).find(([prefix]) => `${operation}.`.startsWith(prefix));
  return refusal(500, match?.[1] ?? generalErrorCode, description);
}

export const isUnsupported = (result: unknown): boolean =>
  (result as Partial<JetStreamRefusal> | undefined)?.error?.code === 500;

/** The error has only JetStream's fields, because Python's client raises a TypeError for any other. */
export function refusalFromError(error: RingraftError): JetStreamRefusal {
  if (error.code === 'BUCKET_FULL') return refusal(503, 10077, 'maximum bytes exceeded');
  const { code, err_code, description } = jetStreamErrorOf(error);
  return refusal(code, err_code, description);
}
