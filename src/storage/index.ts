import { type Clock, systemClock } from '../base/index.js';
import { DirectoryStorage } from './directory-storage.js';
import { isS3Url, S3Storage, s3PlaceIn } from './s3-storage.js';
import { SealedStorage } from './sealed-storage.js';
import type { Storage } from './storage.js';

export { MemoryStorage } from './memory-storage.js';
export { isS3Url } from './s3-storage.js';
export { isSealed, sealKeyIn } from './sealed-storage.js';
export { maxFileBytes, type Storage } from './storage.js';

export type StorageOptions = {
  readonly env: NodeJS.ProcessEnv;
  /** See `sealKeyIn`; undefined: files are not encrypted. */
  readonly sealKey?: Buffer | undefined;
  readonly clock?: Clock;
};

/** `place`: a directory, or `s3://BUCKET/FOLDER`. */
export function openStorage(place: string, { env, sealKey, clock = systemClock }: StorageOptions): Storage {
  const files = isS3Url(place) ? new S3Storage(s3PlaceIn(place, env), clock) : new DirectoryStorage(place);
  return sealKey === undefined ? files : new SealedStorage(files, sealKey);
}
