/**
 * Errors with the names and codes of `@nats-io/jetstream` 3. `api_error` is the same information where `nats` 2 has it.
 */
import { type ErrorCode, errorCodes, type Happened, isRingraftError, RingraftError } from '../../base/index.js';
import { type JetStreamError, jetStreamErrorOf } from '../../protocol/wire/index.js';

export class JetStreamApiError extends Error {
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
};

/** Converts the `error` field of a response. */
export function errorOf({ code, message, happened, revision }: ErrorBody): JetStreamApiError {
  const known = errorCodes.includes(code as ErrorCode) ? (code as ErrorCode) : 'BAD_REQUEST';
  return new JetStreamApiError(
    new RingraftError(known, String(message), {
      happened: (happened === 'unknown' ? 'unknown' : 'no') satisfies Happened,
      fields: { revision },
    }),
  );
}

export const refused = (message: string, option?: string): JetStreamApiError =>
  new JetStreamApiError(new RingraftError('BAD_REQUEST', message, { fields: option === undefined ? {} : { option } }));

/** Whether the error is a NATS permission violation. The two NATS client packages report it differently. */
export function isDenied(error: unknown): boolean {
  const { code, name, cause } = error as { readonly code?: unknown; readonly name?: unknown; readonly cause?: unknown };
  return (
    code === 'PERMISSIONS_VIOLATION' ||
    name === 'PermissionViolationError' ||
    (cause instanceof Error && isDenied(cause))
  );
}
