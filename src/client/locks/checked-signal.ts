/** An `AbortSignal` that does not depend on a timer to show that a deadline has passed. */

/**
 * Makes the signal call `check`, which may abort it, before it reports its state. The signal remains a native one,
 * because Node's own functions accept no other.
 */
export function checkBeforeUse(signal: AbortSignal, check: () => void): void {
  const prototype: AbortSignal = Object.getPrototypeOf(signal);
  const checkedGetter = (name: 'aborted' | 'reason'): PropertyDescriptor => ({
    configurable: true,
    get() {
      check();
      return Reflect.get(prototype, name, signal);
    },
  });
  const throwIfAborted = (): void => {
    if (signal.aborted) throw signal.reason;
  };
  Object.defineProperties(signal, {
    aborted: checkedGetter('aborted'),
    reason: checkedGetter('reason'),
    throwIfAborted: { configurable: true, writable: true, value: throwIfAborted },
  });
}
