/**
 * What the operator should do about an error that ends the node. Decoders, checksums and system calls only say what is
 * wrong, so the log line that reports their error adds the remedy.
 */
import { fileLimitAdvice, isDiskFullError, isFileLimitError, isRingraftError, messageOf } from '../../base/index.js';
import { accessAdvice, isEngineDamage } from '../../storage/engine/index.js';

const diskFullAdvice = 'Free disk space, and start the node again';
const damageAdvice =
  'Check the disk, and start the node again. If this recurs on this node only, and other nodes have its data, move its data directory away and start it empty';
const systemAdvice = 'Correct the cause, and start the node again';
const defectAdvice = 'Start the node again, and report this error as a bug';

/** Returns undefined if the error has its own advice, or its cause is unknown. */
function adviceFor(error: unknown): string | undefined {
  const { code, path, syscall } = (error ?? {}) as NodeJS.ErrnoException;
  if (code === 'EACCES' && path !== undefined) return accessAdvice;
  if (isFileLimitError(error)) return `Too many files are open: ${fileLimitAdvice}, and start the node again`;
  if (isDiskFullError(error)) return diskFullAdvice;
  // A failed write has the code CORRUPT, but its cause may be a limit or a read-only mount.
  if (isRingraftError(error) && error.fields.isWriteFailure === true) return adviceFor(error.cause) ?? systemAdvice;
  if (isRingraftError(error, 'CORRUPT')) return error.fields.hasAdvice === true ? undefined : damageAdvice;
  if (isEngineDamage(error) || code === 'EIO') return damageAdvice;
  return syscall === undefined ? undefined : systemAdvice;
}

/** The log message for an error that keeps the node from starting. */
export function startFailureText(error: unknown): string {
  const advice = adviceFor(error);
  return advice === undefined ? messageOf(error) : `${messageOf(error)}. ${advice}`;
}

/** The log message for an error of the running node. The error itself is logged as a field. */
export function fatalErrorText(error: unknown): string {
  const advice = adviceFor(error) ?? (isRingraftError(error) ? systemAdvice : defectAdvice);
  return `stopping after a fatal error. ${advice}`;
}
