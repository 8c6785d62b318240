/**
 * Errors with the names and codes of `@nats-io/jetstream` 3. `api_error` is the same information where `nats` 2 has it.
 */
import { type ErrorCode, errorCodes, isRingraftError, RingraftError, shareAcrossCopies } from '../../base/index.js';
import { type JetStreamError, jetStreamErrorOf } from '../../protocol/wire/index.js';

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

/** Whether the error is for a missing version, rather than a missing bucket. */
export const isMissingVersion = (error: unknown): boolean =>
  isStoreError(error, 'NOT_FOUND') && ((error as Error).cause as RingraftError).fields.missing === 'version';

type ErrorBody = { readonly code?: unknown; readonly message?: unknown; readonly happened?: unknown };

/** Converts the `error` field of a response. */
export const errorOf = ({ code, message, happened }: ErrorBody): JetStreamApiError =>
  new JetStreamApiError(
    new RingraftError(errorCodes.find((known) => known === code) ?? 'BAD_REQUEST', String(message), {
      happened: happened === 'unknown' ? 'unknown' : 'no',
    }),
  );

export const badRequestError = (message: string, option?: string): JetStreamApiError =>
  new JetStreamApiError(new RingraftError('BAD_REQUEST', message, { fields: option === undefined ? {} : { option } }));
