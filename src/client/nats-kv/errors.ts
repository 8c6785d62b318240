/** Errors as `@nats-io/jetstream` 3 has them, by name and numbers; `api_error` is where `nats` 2 has the same. */
import { type ErrorCode, errorCodes, type Happened, isRingraftError, RingraftError } from '../../base/index.js';
import { type JetStreamError, jetStreamErrorOf } from '../../protocol/wire/index.js';

export class JetStreamApiError extends Error {
  override readonly name = 'JetStreamApiError';
  readonly api_error: JetStreamError;

  /** `cause`: the error as Ringraft has it, with its code and whether the operation happened. */
  constructor(cause: RingraftError) {
    const error = jetStreamErrorOf(cause);
    super(error.description, { cause });
    this.api_error = error;
  }

  /** JetStream's number: 10071 for a wrong revision, 10059 for a bucket that is not there. */
  get code(): number {
    return this.api_error.err_code;
  }

  /** In the manner of HTTP's. */
  get status(): number {
    return this.api_error.code;
  }

  apiError(): JetStreamError {
    return { ...this.api_error };
  }
}

/** `code`: as Ringraft has it. */
export const isStoreError = (error: unknown, code: ErrorCode): boolean =>
  error instanceof JetStreamApiError && isRingraftError(error.cause, code);

type ErrorBody = {
  readonly code?: unknown;
  readonly message?: unknown;
  readonly happened?: unknown;
  readonly revision?: unknown;
};

/** `body`: what an answer has under `error`. */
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

/** NATS does not let this user publish there; both clients say it in their own way. */
export function isDenied(error: unknown): boolean {
  const { code, name, cause } = error as { readonly code?: unknown; readonly name?: unknown; readonly cause?: unknown };
  return (
    code === 'PERMISSIONS_VIOLATION' ||
    name === 'PermissionViolationError' ||
    (cause instanceof Error && isDenied(cause))
  );
}
