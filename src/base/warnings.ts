/** Process warnings of the client libraries, for input that they accept but do not use. */

/** Messages contain names from the caller, so the set must not grow with them. */
const maxRemembered = 1000;
const emitted = new Set<string>();

/** Emits a `RingraftWarning`, unless the same message was emitted recently. */
export function warnOnce(message: string): void {
  if (emitted.has(message)) return;
  if (emitted.size >= maxRemembered) emitted.clear();
  emitted.add(message);
  process.emitWarning(message, 'RingraftWarning');
}
