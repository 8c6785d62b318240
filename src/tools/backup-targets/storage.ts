/**
 * The interface of a backup target: whole files with names such as `2026/manifest.json`. A file is never modified in
 * place. It has at most 64 MiB, which every target accepts in one request; callers split larger data.
 *
 * Invariant: writes are atomic. A reader never sees a partial file, even if the writer crashed.
 */
import { assert } from '../../base/index.js';

/** The length in bytes of each file, sorted by name. A length is undefined if the server did not report it. */
export type FileSizes = ReadonlyMap<string, number | undefined>;

export type Storage = {
  /** The location, for messages. */
  readonly displayPath: string;
  /** Whether `put` encrypts and `get` decrypts. */
  readonly isEncrypted?: boolean;
  /** Replaces any existing file of that name. */
  put(name: string, bytes: Buffer): Promise<void>;
  /** Returns undefined if there is no such file. */
  get(name: string): Promise<Buffer | undefined>;
  /**
   * Returns the sorted names that begin with `prefix`. Names that `isValidFileName` refuses, such as deeper paths, belong to
   * other programs and are omitted.
   */
  list(prefix: string): Promise<readonly string[]>;
  /** The files of `list`, each with the length that `get` would return. No file is read. */
  sizes(prefix: string): Promise<FileSizes>;
  /** Deleting a missing file is not an error. */
  delete(name: string): Promise<void>;
};

const pathSegmentPattern = /^[\w-][\w.-]*$/;

/**
 * Whether a name is valid: at most one directory deep, and only characters that need no escaping in a path, a URL or
 * XML.
 */
export function isValidFileName(name: string): boolean {
  const segments = name.split('/');
  return segments.length <= 2 && segments.every((segment) => pathSegmentPattern.test(segment));
}

export function assertValidFileName(name: string): void {
  assert(isValidFileName(name), () => `invalid file name ${name}`);
}

/** How many files a command reads at a time. Concurrency hides the latency of storage such as S3. */
export const maxConcurrentReads = 8;
