/**
 * Backup storage, optionally encrypted: directories and S3-compatible servers (through the AWS SDK, bundled into
 * `dist/s3`).
 */
import { type Clock, RingraftError, systemClock } from '../../base/index.js';
import { DirectoryStorage } from './directory-storage.js';
import { EncryptedStorage } from './encrypted-storage.js';
import { isS3Url, parseS3Location } from './s3-location.js';
import { S3Storage } from './s3-storage.js';
import type { Storage } from './storage.js';
import { isRepositoryLike, isUrlLike } from './url-like.js';

export { isEncryptedFile, NotEncryptedError, parseEncryptionKey, WrongKeyError } from './encrypted-storage.js';
export { MemoryStorage } from './memory-storage.js';
export { type FileSizes, isValidFileName, maxConcurrentReads, type Storage } from './storage.js';
export { isUrlLike } from './url-like.js';

export type StorageOptions = {
  /**
   * The environment with the S3 credentials, region and endpoint. For anything missing, the SDK reads the environment
   * of the process.
   */
  readonly env: NodeJS.ProcessEnv;
  /** The encryption key, from `parseEncryptionKey`. If undefined, files are not encrypted. */
  readonly encryptionKey?: Buffer | undefined;
  readonly clock?: Clock;
};

/** `location` is a directory or `s3://BUCKET/FOLDER`. */
export function openStorage(location: string, { env, encryptionKey, clock = systemClock }: StorageOptions): Storage {
  if (!isS3Url(location) && (isUrlLike(location) || isRepositoryLike(location))) {
    throw new RingraftError('CONFIG', `unsupported backup location ${location}. Use a directory or s3://BUCKET/FOLDER`);
  }
  const storage = isS3Url(location)
    ? new S3Storage(parseS3Location(location, env), clock)
    : new DirectoryStorage(location);
  return encryptionKey === undefined ? storage : new EncryptedStorage(storage, encryptionKey);
}
