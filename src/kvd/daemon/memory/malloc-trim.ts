/**
 * Returns the free pages of glibc's heap to the system. By itself, glibc shrinks a heap only from its end, so one
 * long-lived allocation keeps all the freed memory below it resident.
 */

/** Loads `node:ffi` without Node's warning that it is experimental, which would put plain text into a JSON log. */
function loadFfi(): typeof import('node:ffi') {
  const { emitWarning } = process;
  process.emitWarning = () => {};
  try {
    return process.getBuiltinModule('node:ffi');
  } finally {
    process.emitWarning = emitWarning;
  }
}

/** A function that calls `malloc_trim`. It does nothing with another C library, or if Node.js offers no FFI. */
export function mallocTrimmer(): () => void {
  try {
    const { functions } = loadFfi().dlopen('libc.so.6', { malloc_trim: { arguments: ['u64'], return: 'i32' } });
    const trim = (): void => void functions.malloc_trim(0n);
    // A version of Node.js that reads the signature differently throws here, and not later in the guard.
    trim();
    return trim;
  } catch {
    return () => {};
  }
}
