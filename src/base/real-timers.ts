/**
 * Node's timers, unaffected by a test's fake timers. A client talks to real servers, and a fake clock drops what is
 * scheduled when the test ends, after which a flush or a timeout would never run.
 *
 * scripts/build/bundle.mjs substitutes these exports for the globals of the same names in the bundled `nats` package.
 */
import { performance } from 'node:perf_hooks';
import * as timers from 'node:timers';

/** The fakes of Jest, Vitest and Sinon may be installed before this module loads. Their clock keeps the originals. */
function originalOf<Owner, Name extends keyof Owner & string>(owner: Owner, name: Name): Owner[Name] {
  const { clock } = owner[name] as { readonly clock?: Readonly<Record<string, Owner[Name]>> };
  return clock?.[`_${name}`] ?? owner[name];
}

export const setTimeout = originalOf(timers, 'setTimeout');
export const clearTimeout = originalOf(timers, 'clearTimeout');
export const setImmediate = originalOf(timers, 'setImmediate');
export const queueMicrotask = originalOf(globalThis, 'queueMicrotask');
export const nextTick = originalOf(process, 'nextTick');
export const monotonicMs = performance.now.bind(performance);
