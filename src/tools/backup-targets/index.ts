import { type Clock, RingraftError, systemClock } from '../../base/index.js';
import { DirectoryStorage } from './directory-storage.js';
import { EncryptedStorage } from './encrypted-storage.js';
import { isS3Url, s3PlaceIn } from './s3-place.js';
import { S3Storage } from './s3-storage.js';
import type { Storage } from './storage.js';
import { isRepositoryLike, isUrlLike } from './url-like.js';

export { isSealed, NotSealed, sealKeyIn, WrongKey } from './encrypted-storage.js';
export { MemoryStorage } from './memory-storage.js';
export { isS3Url } from './s3-place.js';
export { isName, type Sizes, type Storage } from './storage.js';
export { isUrlLike } from './url-like.js';

export type StorageOptions = {
  /**
   * The environment with the S3 credentials, region and endpoint. For anything missing, the SDK reads the environment
   * of the process.
   */
  readonly env: NodeJS.ProcessEnv;
  /** The encryption key, from `sealKeyIn`. If undefined, files are not encrypted. */
  readonly sealKey?: Buffer | undefined;
  readonly clock?: Clock;
};

/** `place` is a directory or `s3://BUCKET/FOLDER`. */
export function openStorage(place: string, { env, sealKey, clock = systemClock }: StorageOptions): Storage {
  if (!isS3Url(place) && (isUrlLike(place) || isRepositoryLike(place))) {
    throw new RingraftError('CONFIG', `unsupported backup location ${place}. Use a directory or s3://BUCKET/FOLDER`);
  }
  const files = isS3Url(place) ? new S3Storage(s3PlaceIn(place, env), clock) : new DirectoryStorage(place);
  return sealKey === undefined ? files : new EncryptedStorage(files, sealKey);
}
