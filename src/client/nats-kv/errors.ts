/**
 * Errors with the names and codes of `@nats-io/jetstream` 3. `api_error` is the same information where `nats` 2 has it.
 */
import {
  type ErrorCode,
  errorCodes,
  type Happened,
  isError,
  isRingraftError,
  RingraftError,
  resendableCodes,
  shareAcrossCopies,
  withoutOutcomeClaim,
} from '../../base/index.js';
import { isSessionRefusal, type JetStreamError, jetStreamErrorOf } from '../../protocol/wire/index.js';

export class JetStreamApiError extends Error {
  static {
    shareAcrossCopies(JetStreamApiError, 'JetStreamApiError');
  }

  override readonly name = 'JetStreamApiError';
  readonly api_error: JetStreamError;

  /** `cause` is the Ringraft error, with its code and whether the operation happened. */
  constructor(cause: RingraftError) {
    const error = jetStreamErrorOf(cause);
    super(error.description, { cause });
    this.api_error = error;
  }

  /** JetStream's error code: 10071 for a wrong revision, 10059 for a missing bucket. */
  get code(): number {
    return this.api_error.err_code;
  }

  /** An HTTP-style status code. */
  get status(): number {
    return this.api_error.code;
  }

  apiError(): JetStreamError {
    return { ...this.api_error };
  }
}

/** Whether the error wraps a Ringraft error with this code. */
export const isStoreError = (error: unknown, code: ErrorCode): boolean =>
  error instanceof JetStreamApiError && isRingraftError(error.cause, code);

type ErrorBody = {
  readonly code?: unknown;
  readonly message?: unknown;
  readonly happened?: unknown;
  readonly revision?: unknown;
  readonly missing?: unknown;
  readonly option?: unknown;
  /** Present if a read has missed its key. */
  readonly consistency?: unknown;
};

/** Whether the error is for a missing key or version, rather than a missing bucket. */
export function isMissingKey(error: unknown): boolean {
  if (!(error instanceof JetStreamApiError && isRingraftError(error.cause, 'NOT_FOUND'))) return false;
  return error.cause.fields.missing === 'key' || error.cause.fields.missing === 'version';
}

/** Converts the `error` field of a response. */
export function errorOf({
  code,
  message,
  happened,
  revision,
  missing,
  option,
  consistency,
}: ErrorBody): JetStreamApiError {
  const errorCode = errorCodes.includes(code as ErrorCode) ? (code as ErrorCode) : 'BAD_REQUEST';
  return new JetStreamApiError(
    new RingraftError(errorCode, String(message), {
      happened: (happened === 'unknown' ? 'unknown' : 'no') satisfies Happened,
      fields:
        errorCode === 'NOT_FOUND'
          ? { missing: consistency ? 'key' : missing }
          : { revision, ...(option === 'session' && { option }) },
    }),
  );
}

export const badRequestError = (message: string, option?: string): JetStreamApiError =>
  new JetStreamApiError(new RingraftError('BAD_REQUEST', message, { fields: option === undefined ? {} : { option } }));

/** Whether the error is a NATS permission violation. The two NATS client packages report it differently. */
export function isDenied(error: unknown): boolean {
  const { code, name, cause } = error as { readonly code?: unknown; readonly name?: unknown; readonly cause?: unknown };
  return code === 'PERMISSIONS_VIOLATION' || name === 'PermissionViolationError' || (isError(cause) && isDenied(cause));
}

/** Whether NATS denied the request itself. If it denies only the subscription for responses, the request is delivered. */
export function isPublishDenied(error: unknown): boolean {
  type Violation = { readonly operation?: unknown };
  const { permissionContext, cause } = error as { readonly permissionContext?: Violation; readonly cause?: Violation };
  return isDenied(error) && (permissionContext ?? cause ?? (error as Violation)).operation === 'publish';
}

/**
 * Gives a timeout of the NATS client the Ringraft error as its `cause`. It keeps its class and code, by which programs
 * recognize it. The two NATS client packages report it differently.
 */
export function withTimeoutCause(error: unknown, subject: string, happened: Happened): unknown {
  if (!isError(error) || error.cause !== undefined) return error;
  if (error.name !== 'TimeoutError' && (error as { readonly code?: unknown }).code !== 'TIMEOUT') return error;
  const cause = new RingraftError('TIMEOUT', `no response on ${subject}`, { happened, fields: { subject } });
  return Object.assign(error, { cause });
}

/** Whether NATS had no subscriber for the request. The two NATS client packages report it differently. */
export function isNoResponders(error: unknown): boolean {
  const { code, cause } = error as { readonly code?: unknown; readonly cause?: { readonly name?: unknown } };
  return code === '503' || cause?.name === 'NoResponders';
}

/** Whether the write has not happened, because its node has refused its session. */
export function lacksSessions(error: unknown): boolean {
  const cause = error instanceof JetStreamApiError ? error.cause : undefined;
  return isRingraftError(cause) && cause.happened === 'no' && isSessionRefusal(cause);
}

/** Whether another node may accept the request that got this error. */
export const maySucceedElsewhere = (error: ErrorBody): boolean =>
  resendableCodes.includes(error.code as ErrorCode) || lacksSessions(errorOf(error));

/** If a write was sent several times, another copy may have taken effect. Only a CONFLICT is certain to be what the shard recorded. */
export const errorOfWrite = (error: ErrorBody, isResent = false): JetStreamApiError =>
  errorOf(
    isResent && error.code !== 'CONFLICT'
      ? { ...error, message: withoutOutcomeClaim(String(error.message)), happened: 'unknown' }
      : error,
  );
