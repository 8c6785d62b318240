/** What errors of the engines mean: only damage is to be told as such, since who hears of it replaces the data. */
import { type ErrorCode, isRingraftError, messageOf, RingraftError } from '../../base/index.js';

/** As RocksDB and LevelDB put it. The first that fits. */
const kinds: readonly (readonly [RegExp, ErrorCode, string])[] = [
  [/permission denied|read-only file system|operation not permitted/i, 'DENIED', 'may not be opened'],
  [/LOCK: (resource temporarily|no locks|already held)/i, 'LOCKED', 'is in use by another process'],
  [/no space left|quota exceeded/i, 'DISK_FULL', 'finds no room on its disk'],
  [/corruption|no such file|input\/output error/i, 'CORRUPT', 'is damaged'],
];

/** Whether something was not written because the disk, or what its user may take of it, is full. */
export function isWantOfRoom(error: unknown): boolean {
  for (let at = error; at instanceof Error; at = at.cause) {
    if (isRingraftError(at, 'DISK_FULL') || ('code' in at && (at.code === 'ENOSPC' || at.code === 'EDQUOT')))
      return true;
    if (/no space left|quota exceeded/i.test(at.message)) return true;
  }
  return false;
}

/** Whether it is the engine's word for files that do not read; that of another part of the node is none. */
export function isEngineDamage(error: unknown): boolean {
  const text = messageOf(error);
  return /^(Corruption|IO error): /.test(text) && kinds.find(([pattern]) => pattern.test(text))?.[1] === 'CORRUPT';
}

/** LOCKED, DENIED, DISK_FULL; CORRUPT for damage; CLOSED where it cannot be told what it is. */
export function openError(path: string, cause: unknown): RingraftError {
  const text = messageOf(cause);
  const [, code, what] = kinds.find(([pattern]) => pattern.test(text)) ?? [
    undefined,
    'CLOSED' as const,
    'does not open',
  ];
  return new RingraftError(code, `${path} ${what}: ${text}`, { cause });
}
