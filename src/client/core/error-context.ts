/**
 * Completes the errors that leave a store: with their bucket and key, with DENIED if NATS is the reason why no response
 * came, and with the frames of the functions that await the call.
 *
 * Nothing is captured before a call fails. V8 finds the awaiting functions when an error is created in the handler of a
 * rejection, whereas the original error was created in the handler of a message or a timer.
 */
import {
  copyOfError,
  hasCode,
  hasSharedClass,
  isRingraftError,
  isThenable,
  noResponseCodes,
  type RingraftError,
  toJsonBytes,
  warnOfError,
} from '../../base/index.js';
import { copyIfBytes } from '../../protocol/calls/index.js';
import type { StoreEvents } from './store-events.js';

export type ErrorContext = {
  readonly events?: StoreEvents | undefined;
  readonly bucket?: string | undefined;
  readonly key?: Buffer | undefined;
};

const maxShownKeyLength = 100;

function describeTarget(bucket: string, key: Buffer | undefined): string {
  if (key === undefined) return `bucket ${bucket}`;
  const text = toJsonBytes(key);
  const shown = typeof text === 'string' ? JSON.stringify(text) : `0x${key.toString('hex')}`;
  return `key ${shown.length > maxShownKeyLength ? `${shown.slice(0, maxShownKeyLength)}...` : shown} of bucket ${bucket}`;
}

/** A program's own subclass, which a codec may throw, is not copied: the copy would lack its private fields. */
const isLibraryError = (error: unknown): error is RingraftError => isRingraftError(error) && hasSharedClass(error);

const answeredErrors = new WeakSet<RingraftError>();

/** Records that a TIMEOUT has another reason than a missing response. */
export function markAnswered(error: RingraftError): void {
  answeredErrors.add(error);
}

/** Turns a missing response into DENIED while NATS refuses the store. `happened` stays, because the call may have been sent before. */
export function withRefusal<Failure>(error: Failure, events: StoreEvents | undefined): Failure | RingraftError {
  if (!hasCode(error, noResponseCodes) || answeredErrors.has(error) || !isLibraryError(error)) return error;
  const refusal = events?.refusal;
  if (refusal === undefined) return error;
  const fields = { ...error.fields, ...refusal.fields };
  return copyOfError(error, { code: 'DENIED', message: `${refusal.message}; ${error.message}`, fields, cause: error });
}

/** Returns a completed copy of one of the library's errors, and anything else as it is. */
export function withErrorContext<Failure>(
  failure: Failure,
  { events, bucket, key }: ErrorContext,
): Failure | RingraftError {
  const error = withRefusal(failure, events);
  if (!isLibraryError(error)) return error;
  const isNamed = bucket === undefined || (key === undefined ? 'bucket' : 'key') in error.fields;
  const fields = isNamed ? error.fields : { bucket, ...(key && { key: toJsonBytes(key) }), ...error.fields };
  // The message of a mistake names the argument. Its stack has the caller even if nothing awaits the call.
  const isMistake = error.code === 'BAD_REQUEST';
  const target = isNamed || isMistake ? undefined : describeTarget(bucket, key);
  const message =
    target === undefined || error.message.includes(target) ? error.message : `${error.message} (${target})`;
  const copy = copyOfError(error, { message, fields });
  if (isMistake) copy.stack = [...new Set(`${error.stack}\n${copy.stack}`.split('\n'))].join('\n');
  return copy;
}

/** Reports an error that no caller awaits. */
export function reportInBackground(error: RingraftError, context: ErrorContext): void {
  (context.events?.report ?? warnOfError)(withErrorContext(error, context));
}

type AsyncMethod = (...args: unknown[]) => Promise<unknown>;
type AsyncMethodName<Owner> = {
  [Name in keyof Owner]: Owner[Name] extends (...args: never[]) => Promise<unknown> ? Name : never;
}[keyof Owner] &
  string;

/** The errors that came out of the program's own functions. It may compare them by identity. */
const programErrors = new WeakSet<RingraftError>();

function rethrowAsProgramError(error: unknown): never {
  if (isRingraftError(error)) programErrors.add(error);
  throw error;
}

/** Wraps the function of an `update` or a `transact`, so that the call passes its errors on as they are. */
function markingErrors(programFunction: (...args: unknown[]) => unknown): typeof programFunction {
  const wrapper = (...args: unknown[]): unknown => {
    try {
      const result = programFunction(...args);
      return isThenable(result) ? Promise.resolve(result).catch(rethrowAsProgramError) : result;
    } catch (error) {
      return rethrowAsProgramError(error);
    }
  };
  // `update` replaces siblings only for a function that declares a second parameter.
  return programFunction.length < 2 ? wrapper : (value, siblings) => wrapper(value, siblings);
}

/**
 * Replaces methods by ones that reject with completed errors. `contextOf` is called only after a failure.
 * `functionIndex` is the position of an argument that is a function of the program.
 */
export function addErrorContext<Owner>(
  owner: Owner,
  names: readonly AsyncMethodName<Owner>[],
  contextOf: (instance: Owner, firstArgument: unknown) => ErrorContext,
  functionIndex?: number,
): void {
  const methods = owner as Record<string, AsyncMethod>;
  for (const name of names) {
    const method = methods[name] as AsyncMethod;
    methods[name] = function (this: Owner, ...args) {
      if (functionIndex !== undefined && typeof args[functionIndex] === 'function')
        args[functionIndex] = markingErrors(args[functionIndex] as AsyncMethod);
      // The caller may reuse the buffer of a key.
      const firstArgument = copyIfBytes(args[0]);
      const signal = (args.at(-1) as { readonly signal?: AbortSignal } | undefined)?.signal;
      return method.apply(this, args).then(undefined, (error: RingraftError) => {
        const isFromProgram = programErrors.has(error) || error === signal?.reason;
        throw isFromProgram ? error : withErrorContext(error, contextOf(this, firstArgument));
      });
    };
  }
}
