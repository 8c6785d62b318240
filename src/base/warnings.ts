/** Process warnings of the client libraries, for doubtful input and for errors that no caller awaits. */
import { isError, isRingraftError, messageOf, RingraftError } from './errors.js';

/** Messages contain names from the caller, so the set must not grow with them. */
const maxRememberedWarnings = 1000;
const emittedWarnings = new Set<string>();

/** Emits a `RingraftWarning`, unless the same message was emitted recently. */
export function warnOnce(
  message: string,
  details: { readonly code?: string; readonly detail?: string | undefined } = {},
): void {
  if (emittedWarnings.has(message)) return;
  if (emittedWarnings.size >= maxRememberedWarnings) emittedWarnings.clear();
  emittedWarnings.add(message);
  process.emitWarning(message, { type: 'RingraftWarning', ...details });
}

/** If the program's own exception caused the error, the warning shows its stack. */
export function warnOfError({ message, code, cause }: RingraftError): void {
  warnOnce(message, { code, detail: isError(cause) && !isRingraftError(cause) ? cause.stack : undefined });
}

/** Wraps a callback of the program. What it throws or rejects with is reported as the cause of a BAD_REQUEST. */
export function guardCallback<Arguments extends unknown[], Result>(
  name: string,
  callback: (...args: Arguments) => Result,
  report: (error: RingraftError, args: Arguments) => void = warnOfError,
): (...args: Arguments) => Result | undefined {
  const fail = (cause: unknown, args: Arguments): undefined => {
    // Not every object can be converted to text.
    const reason = isError(cause) || typeof cause !== 'object' ? `: ${messageOf(cause)}` : '';
    report(new RingraftError('BAD_REQUEST', `${name} failed${reason}`, { cause }), args);
  };
  return (...args) => {
    try {
      const result = callback(...args);
      if (isThenable(result)) Promise.resolve(result).catch((cause: unknown) => fail(cause, args));
      return result;
    } catch (cause) {
      return fail(cause, args);
    }
  };
}

export const isThenable = <T>(value: T | Promise<T>): value is Promise<T> =>
  typeof (value as Partial<Promise<T>> | undefined)?.then === 'function';
