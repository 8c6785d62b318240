/**
 * Classifies engine errors. Only real damage may be reported as CORRUPT, because the caller reacts by replacing the
 * data.
 */
import { type ErrorCode, isDiskFullError, messageOf, RingraftError } from '../../base/index.js';

/** Patterns of RocksDB's and LevelDB's error messages. The first match wins. */
const errorPatterns: readonly (readonly [RegExp, ErrorCode, string])[] = [
  [/permission denied|read-only file system|operation not permitted/i, 'DENIED', 'cannot be opened for writing'],
  [/LOCK: (resource temporarily|no locks|already held)/i, 'LOCKED', 'is in use by another process'],
  [/corruption|no such file|input\/output error/i, 'CORRUPT', 'is damaged'],
];

export const accessAdvice =
  'The user that runs kvd must be able to write the whole data directory: correct its owner with chown -R, or its permissions';

const adviceByCode: Partial<Record<ErrorCode, string>> = {
  DENIED: `. ${accessAdvice}`,
  LOCKED: '. Stop that process, or give this node its own directory with --data',
};

/** Whether the engine itself reports unreadable files. Similar errors from other parts of the node do not count. */
export function isEngineDamage(error: unknown): boolean {
  if (isDiskFullError(error)) return false;
  const message = messageOf(error);
  return (
    /^(Corruption|IO error): /.test(message) &&
    errorPatterns.find(([pattern]) => pattern.test(message))?.[1] === 'CORRUPT'
  );
}

/** Maps a failure to open to LOCKED, DENIED, DISK_FULL or CORRUPT, and to CLOSED if the cause is unknown. */
export function openError(path: string, cause: unknown): RingraftError {
  const message = messageOf(cause);
  if (isDiskFullError(cause))
    return new RingraftError('DISK_FULL', `${path} cannot be opened, because the disk is full: ${message}`, { cause });
  const [, code, description] = errorPatterns.find(([pattern]) => pattern.test(message)) ?? [
    undefined,
    'CLOSED' as const,
    'cannot be opened',
  ];
  return new RingraftError(code, `${path} ${description}: ${message}${adviceByCode[code] ?? ''}`, { cause });
}
