/**
 * Tells a backup with another encryption key from a damaged one. Encrypted files do not identify their key, so several
 * files of the backup are tried.
 */
import { isRingraftError } from '../../base/index.js';
import { isEncryptedFile, NotEncryptedError, type Storage, WrongKeyError } from '../backup-targets/index.js';

/**
 * How a backup's encryption differs from the command's:
 * - `encrypted`: the files are encrypted, and the command has no key.
 * - `other-key`: the command's key opens none of the files.
 * - `plaintext`: the command has a key, and the files are not encrypted.
 */
export type EncryptionMismatch = 'encrypted' | 'other-key' | 'plaintext';

const gzipMagic = Buffer.of(0x1f, 0x8b);

/** Recognizes a JSON file, a gzipped data file, or a point, whose gzip data follows a 4-byte length. */
const isPlaintext = (file: Buffer): boolean =>
  /^\{\s*"/.test(file.toString('latin1', 0, 8)) ||
  [0, 4].some((offset) => file.subarray(offset, offset + 2).equals(gzipMagic));

/** Returns undefined if the file is missing, or too damaged to tell. */
async function encryptionStateOf(store: Storage, name: string): Promise<EncryptionMismatch | 'ours' | undefined> {
  try {
    const file = await store.get(name);
    if (file === undefined) return undefined;
    if (isEncryptedFile(file)) return 'encrypted';
    return isPlaintext(file) ? 'ours' : undefined;
  } catch (error) {
    if (error instanceof WrongKeyError) return 'other-key';
    if (error instanceof NotEncryptedError) return isPlaintext(error.file) ? 'plaintext' : undefined;
    if (isRingraftError(error, 'CORRUPT')) return undefined;
    throw error;
  }
}

/**
 * Tries `names`, the files of one backup, in order. Returns undefined if nothing suggests that the backup has another
 * key than `store`.
 */
export async function findEncryptionMismatch(
  store: Storage,
  names: readonly string[],
): Promise<EncryptionMismatch | undefined> {
  let mismatch: EncryptionMismatch | undefined;
  for (const name of names) {
    const encryptionState = await encryptionStateOf(store, name);
    if (encryptionState === 'ours') return undefined;
    if (encryptionState === 'encrypted' || encryptionState === 'plaintext') return encryptionState;
    // A damaged file fails to decrypt just as one with another key does, so the next file is tried too.
    mismatch ??= encryptionState;
  }
  return mismatch;
}
