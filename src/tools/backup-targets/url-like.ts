/** Recognises addresses of remote storage, so that none is taken for a local path. A local path that begins with `./` never matches. */

/** A URL, or a mistyped one such as `s3:/bucket`. A single letter is a Windows drive. */
export const isUrlLike = (path: string): boolean =>
  /^(?:[a-z][a-z0-9+.-]+:\/\/|(?:s3[an]?|gc?s|az|azure|file|https?):\/)/i.test(path);

/** A repository as other backup programs write it, such as `s3:host/bucket` or `sftp:user@host:/backups`. */
export const isRepositoryLike = (path: string): boolean => /^(?:s3|gs|azure|b2|swift|sftp|rclone|rest):/i.test(path);
