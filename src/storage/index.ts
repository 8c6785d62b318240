import { type Clock, RingraftError, systemClock } from '../base/index.js';
import { DirectoryStorage } from './directory-storage.js';
import { isS3Url, S3Storage, s3PlaceIn } from './s3-storage.js';
import { SealedStorage } from './sealed-storage.js';
import type { Storage } from './storage.js';

export { MemoryStorage } from './memory-storage.js';
export { isS3Url } from './s3-storage.js';
export { isSealed, sealKeyIn } from './sealed-storage.js';
export { maxFileBytes, type Sizes, type Storage } from './storage.js';

export type StorageOptions = {
  readonly env: NodeJS.ProcessEnv;
  /** See `sealKeyIn`; undefined: files are not encrypted. */
  readonly sealKey?: Buffer | undefined;
  readonly clock?: Clock;
};

/** A URL, or a mistyped one such as `s3:/bucket`. A single letter is a Windows drive. */
const urlLike = /^(?:[a-z][a-z0-9+.-]+:\/\/|(?:s3|gs|az|file):\/)/i;

/** `place`: a directory, or `s3://BUCKET/FOLDER`. */
export function openStorage(place: string, { env, sealKey, clock = systemClock }: StorageOptions): Storage {
  if (!isS3Url(place) && urlLike.test(place)) {
    throw new RingraftError('CONFIG', `${place} is not supported: give a directory or s3://BUCKET/FOLDER`);
  }
  const files = isS3Url(place) ? new S3Storage(s3PlaceIn(place, env), clock) : new DirectoryStorage(place);
  return sealKey === undefined ? files : new SealedStorage(files, sealKey);
}
