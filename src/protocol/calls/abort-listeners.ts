/**
 * Listens to a program's `AbortSignal`, which any number of scans, watches and waiters may share. They use one event
 * listener, because Node warns of a leak beyond ten.
 */
const listenersBySignal = new WeakMap<AbortSignal, Set<() => void>>();

function notifyListeners(this: AbortSignal): void {
  for (const listener of listenersBySignal.get(this) ?? []) {
    removeAbortListener(this, listener);
    listener();
  }
}

/** Does nothing if the signal is already aborted. The listener must not throw. */
export function addAbortListener(signal: AbortSignal | undefined, listener: () => void): void {
  if (signal == null || signal.aborted) return;
  const listeners = listenersBySignal.get(signal) ?? new Set();
  if (listeners.size === 0) signal.addEventListener('abort', notifyListeners);
  listenersBySignal.set(signal, listeners.add(listener));
}

export function removeAbortListener(signal: AbortSignal | undefined, listener: () => void): void {
  if (signal == null) return;
  const listeners = listenersBySignal.get(signal);
  if (listeners?.delete(listener) && listeners.size === 0) signal.removeEventListener('abort', notifyListeners);
}
