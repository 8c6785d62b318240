/**
 * Operating errors: things that go wrong while every line of ours is right. One class, a stable `code`, and always
 * the answer to the question a caller has to ask: did it happen?
 *
 * Each code has a row in docs/errors.md; a test compares the two.
 */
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
] as const;

export type ErrorCode = (typeof errorCodes)[number];

/** `no`: it certainly did not and will not take effect. `unknown`: it may have, or may yet. */
export type Happened = 'no' | 'unknown';

export type ErrorDetails = {
  readonly happened?: Happened;
  readonly cause?: unknown;
  /** Machine-readable facts: see `FieldsOf`. */
  readonly fields?: Readonly<Record<string, unknown>>;
};

/** What `fields` may tell, by code. Each is there where it is known. */
type KnownFields = {
  /** The revision found; 0: the key is not there. Of a leaderless bucket, which has none: what was found, as the next write names it. */
  readonly CONFLICT: { readonly revision?: number; readonly context?: string };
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
    /** The stored key of an entry that a codec cannot decode: text, or base64 where it is not UTF-8. */
    readonly key?: string | { readonly base64: string };
  };
  readonly CONFIG: { readonly problems?: readonly { readonly path: string; readonly message: string }[] };
};
export type FieldsOf<Code extends ErrorCode> = Code extends keyof KnownFields ? KnownFields[Code] : object;

/** What may be otherwise a moment later. */
const passing: ReadonlySet<ErrorCode> = new Set([
  ...(['NO_LEADER', 'NOT_LEADER', 'NO_QUORUM', 'TIMEOUT', 'BUSY', 'WRONG_SHARD'] as const),
  ...(['DISK_FULL', 'CORRUPT', 'UNREACHABLE', 'TOO_STALE'] as const),
]);

export class RingraftError extends Error {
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
   * May I try again? True: the same call can succeed later, and nothing happens twice. A write that had a request id may also be
   * repeated where this is false because `happened` is `unknown`.
   */
  get mayRetry(): boolean {
    return this.happened === 'no' && passing.has(this.code);
  }
}

/** A condition did not hold when the write was applied. Nothing has changed. */
export class ConflictError extends RingraftError {
  declare readonly code: 'CONFLICT';

  /** `revision`: the one found; 0: the key is not there. */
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

/** The message of anything thrown. */
export const messageOf = (error: unknown): string => (error instanceof Error ? error.message : String(error));

/**
 * For the failure of a later step of a call whose earlier step took effect: the call must not say `happened: no`. `done` says what took
 * effect, unless the caller has reported that already. Other errors make no such claim, and are returned as they are.
 */
export function afterEffect(error: unknown, done?: string, more: ErrorDetails['fields'] = {}): unknown {
  if (!isRingraftError(error) || error.happened !== 'no') return error;
  const fields = { ...error.fields, ...more };
  return new RingraftError(error.code, done === undefined ? error.message : `${done}; then: ${error.message}`, {
    happened: 'unknown',
    fields,
    cause: error,
  });
}
