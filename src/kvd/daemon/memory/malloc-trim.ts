/**
 * Returns the free pages of glibc's heap to the system. By itself, glibc shrinks a heap only from its end, so one
 * long-lived allocation keeps all the freed memory below it resident.
 */
import { createRequire } from 'node:module';

/** Loads `node:ffi` without Node's warning that it is experimental, which would put plain text into a JSON log. */
function loadFfi(): typeof import('node:ffi') {
  const { emitWarning } = process;
  process.emitWarning = () => {};
  try {
    return createRequire(import.meta.url)('node:ffi');
  } finally {
    process.emitWarning = emitWarning;
  }
}

/** A function that calls `malloc_trim`. It does nothing with another C library. */
export function mallocTrimmer(): () => void {
  const { dlopen } = loadFfi();
  try {
    const { functions } = dlopen('libc.so.6', { malloc_trim: { arguments: ['u64'], return: 'i32' } });
    return () => void functions.malloc_trim(0n);
  } catch {
    return () => {};
  }
}
