/**
 * Operating errors: failures that can occur without a bug. There is one class, with a stable `code` and a `happened`
 * field that reports whether the operation may have taken effect.
 *
 * Each code has a row in docs/errors.md; a test compares the two.
 */
import { isNativeError } from 'node:util/types';
import { shareAcrossCopies } from './shared-classes.js';

/** The stable codes of `RingraftError`. */
export const errorCodes = [
  'NOT_FOUND',
  'CONFLICT',
  'NO_LEADER',
  'NOT_LEADER',
  'NO_QUORUM',
  'TIMEOUT',
  'BUSY',
  'TOO_LARGE',
  'BAD_REQUEST',
  'DENIED',
  'WRONG_SHARD',
  'SESSION_EXPIRED',
  'DISK_FULL',
  'CORRUPT',
  'LOCKED',
  'CONFIG',
  'UNREACHABLE',
  'CLOSED',
  'TOO_STALE',
  'LEASE_OVER',
  'NOT_UNIQUE',
  'BUCKET_FULL',
  'SNAPSHOT_LOST',
] as const;

export type ErrorCode = (typeof errorCodes)[number];

/** `no`: the operation did not and will not take effect. `unknown`: it may have taken effect, or still may. */
export type Happened = 'no' | 'unknown';

export type ErrorDetails = {
  readonly happened?: Happened;
  readonly cause?: unknown;
  /** Machine-readable facts: see `FieldsOf`. */
  readonly fields?: Readonly<Record<string, unknown>>;
};

/** The contents of `fields` for each error code. A field is present only if its value is known. */
export type KnownFields = {
  /**
   * `revision` is the key's current revision, or 0 if the key does not exist. Leaderless buckets have no revisions and
   * report the current causal `context` instead, for use in the next write. `isContention` is set if no condition of the
   * caller has failed, but an `update` or `transact` ran out of time while other writes changed its keys.
   */
  readonly CONFLICT: { readonly revision?: number; readonly context?: string; readonly isContention?: true };
  readonly TOO_LARGE: { readonly bytes?: number; readonly limitBytes?: number; readonly index?: string };
  readonly NOT_UNIQUE: { readonly index?: string };
  readonly NOT_LEADER: { readonly leader?: string | null };
  readonly UNREACHABLE: { readonly subject?: string; readonly nodeId?: string };
  readonly TIMEOUT: { readonly subject?: string };
  readonly DENIED: { readonly subject?: string };
  readonly BAD_REQUEST: {
    readonly option?: string;
    readonly field?: string;
    readonly line?: number;
    /** The key of the call, or of an entry that a codec cannot decode: text, or base64 where it is not UTF-8. */
    readonly key?: string | { readonly base64: string };
  };
  readonly CONFIG: { readonly problems?: readonly { readonly path: string; readonly message: string }[] };
};
export type FieldsOf<Code extends ErrorCode> = Code extends keyof KnownFields ? KnownFields[Code] : object;

/** No response arrived. */
export const noResponseCodes: readonly ErrorCode[] = ['TIMEOUT', 'UNREACHABLE'];
/** A shard has no leader with a majority, or its leader is silent. */
export const noMajorityCodes: readonly ErrorCode[] = ['NO_LEADER', 'NO_QUORUM', 'TIMEOUT'];
/** A shard cannot serve requests at the moment. */
export const unavailableCodes: readonly ErrorCode[] = [...noMajorityCodes, 'UNREACHABLE', 'BUSY'];
/** What a request that is not redirected meets while a leader or the manager changes, or during a network fault. */
export const failoverCodes: readonly ErrorCode[] = [...unavailableCodes, 'NOT_LEADER'];
/** The same request of the NATS API may succeed later, or on another node. */
export const resendableCodes: readonly ErrorCode[] = [...failoverCodes, 'WRONG_SHARD', 'CLOSED'];
/** The same call can succeed later. */
const transientCodes: readonly ErrorCode[] = [...failoverCodes, 'WRONG_SHARD', 'DISK_FULL', 'CORRUPT', 'TOO_STALE'];

export const isTransientCode = (code: ErrorCode): boolean => transientCodes.includes(code);

/** Marks the errors of writes that have a request id. All copies of the library in a process share it. */
const idempotentWriteKey = Symbol.for('ringraft.idempotentWrite');

export class RingraftError extends Error {
  static {
    shareAcrossCopies(RingraftError, 'RingraftError');
  }

  override readonly name = 'RingraftError';
  readonly code: ErrorCode;
  readonly happened: Happened;
  readonly fields: Readonly<Record<string, unknown>>;

  constructor(code: ErrorCode, message: string, details: ErrorDetails = {}) {
    super(message, details.cause === undefined ? undefined : { cause: details.cause });
    this.code = code;
    this.happened = details.happened ?? 'no';
    this.fields = details.fields ?? {};
  }

  /**
   * Whether a retry is safe and useful: the same call can succeed later, and nothing is applied twice. If `happened` is
   * `unknown`, that holds only for a write with a request id.
   */
  get mayRetry(): boolean {
    const isTransient = isTransientCode(this.code) || this.fields.isContention === true;
    return (this.happened === 'no' || idempotentWriteKey in this) && isTransient;
  }
}

/** A condition did not hold when the write was applied. Nothing has changed. */
export class ConflictError extends RingraftError {
  static {
    shareAcrossCopies(ConflictError, 'ConflictError');
  }

  declare readonly code: 'CONFLICT';

  /** `revision` is the key's current revision, or 0 if the key does not exist. */
  constructor(
    message: string,
    readonly revision: number,
    cause?: unknown,
  ) {
    super('CONFLICT', message, { fields: { revision }, cause });
  }
}

export const isRingraftError = <Code extends ErrorCode = ErrorCode>(
  error: unknown,
  code?: Code,
): error is RingraftError & { readonly code: Code; readonly fields: FieldsOf<Code> } =>
  error instanceof RingraftError && (code === undefined || error.code === code);

/** Whether the error has a code of the set, or one of the further codes. */
export const hasCode = (
  error: unknown,
  codes: readonly ErrorCode[],
  ...extraCodes: ErrorCode[]
): error is RingraftError =>
  error instanceof RingraftError && (codes.includes(error.code) || extraCodes.includes(error.code));

/** The error for a bucket, node or shard that the cluster does not have. */
export const notInClusterError = (
  cluster: string,
  missing: 'bucket' | 'node' | 'shard',
  name: unknown,
): RingraftError =>
  new RingraftError(
    missing === 'shard' ? 'WRONG_SHARD' : 'NOT_FOUND',
    `cluster ${cluster} has no ${missing} ${JSON.stringify(name)}`,
    { fields: { missing, [missing]: name } },
  );

/** Unlike `instanceof`, it also recognizes Node's own errors when the library runs in a `vm` context, as under Jest. */
export const isError = (value: unknown): value is Error => value instanceof Error || isNativeError(value);

/** The message of anything thrown. */
export const messageOf = (error: unknown): string => (isError(error) ? error.message : String(error));

/**
 * Converts the error of a call whose earlier step has taken effect: `happened: 'no'` becomes `unknown`. Any other error
 * is returned unchanged. `completedStep` describes the earlier effect for the message, unless the caller has reported it
 * already.
 */
export function withUnknownOutcome(
  error: unknown,
  completedStep?: string,
  extraFields: ErrorDetails['fields'] = {},
): unknown {
  if (!isRingraftError(error) || error.happened !== 'no') return error;
  const fields = { ...error.fields, ...extraFields };
  return new RingraftError(
    error.code,
    completedStep === undefined ? error.message : `${completedStep}; then: ${error.message}`,
    {
      happened: 'unknown',
      fields,
      cause: error,
    },
  );
}

/** Records that the failed write has a request id. The error must belong to that write alone. */
export function markIdempotent<Failure extends RingraftError>(error: Failure): Failure {
  return Object.defineProperty(error, idempotentWriteKey, { value: true });
}

/** Converts the error of a write so that `mayRetry` accounts for its request id. It copies, because calls can share an error. */
export function retryableWithRequestId<Failure>(
  error: Failure,
  requestId: string | undefined,
): Failure | RingraftError {
  if (requestId === undefined || !isRingraftError(error) || error.mayRetry || !isTransientCode(error.code))
    return error;
  return markIdempotent(new RingraftError(error.code, error.message, error));
}

/** Adds to the message of a DENIED error what to do about it. Any other error is returned unchanged. */
export function withAdviceIfDenied(error: unknown, advice: string): unknown {
  if (!isRingraftError(error, 'DENIED')) return error;
  const { message, happened, fields } = error;
  return new RingraftError('DENIED', `${message}; ${advice}`, { happened, fields, cause: error });
}

/** Returns a changed copy of the same class, with a new stack. Calls can share an error, so none may modify it. */
export function copyOfError(
  error: RingraftError,
  changes: Partial<Pick<RingraftError, 'code' | 'message' | 'fields' | 'cause'>>,
): RingraftError {
  const { message = error.message, cause = error.cause, ...properties } = changes;
  const copy = Object.assign(new RingraftError(error.code, message, { cause }), error, properties);
  Object.setPrototypeOf(copy, Object.getPrototypeOf(error));
  return idempotentWriteKey in error ? markIdempotent(copy) : copy;
}

/** What a node says about the outcome holds only for the attempt that it has refused, and not for an earlier one. */
export const withoutOutcomeClaim = (message: string): string =>
  message.replace(/^nothing was (written|changed): |(;|, so) nothing was changed/g, '');
