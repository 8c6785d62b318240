/** Process warnings of the client libraries, for input that they accept but do not use. */

/** Messages contain names from the caller, so the set must not grow with them. */
const maxRememberedWarnings = 1000;
const emittedWarnings = new Set<string>();

/** Emits a `RingraftWarning`, unless the same message was emitted recently. */
export function warnOnce(message: string): void {
  if (emittedWarnings.has(message)) return;
  if (emittedWarnings.size >= maxRememberedWarnings) emittedWarnings.clear();
  emittedWarnings.add(message);
  process.emitWarning(message, 'RingraftWarning');
}
