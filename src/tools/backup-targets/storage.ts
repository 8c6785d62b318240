/**
 * Where backups lie: whole files by names such as `2026/manifest.json`. They are written once, never changed, and small enough for memory.
 *
 * Invariant: who finds a file finds all of it, whatever became of whoever wrote it.
 */
import { assert } from '../../base/index.js';

/** Whoever writes more cuts it into several: every place takes a file of this size in one request. */
export const maxFileBytes = 64 * 1024 * 1024;

/** The length in bytes of each file, in the order of the names. undefined: the server did not report it. */
export type Sizes = ReadonlyMap<string, number | undefined>;

export type Storage = {
  /** For people. */
  readonly shown: string;
  /** `put` encrypts, and `get` decrypts. */
  readonly isEncrypted?: boolean;
  /** Replaces what has the name. */
  put(name: string, bytes: Buffer): Promise<void>;
  /** undefined: there is none. */
  get(name: string): Promise<Buffer | undefined>;
  /** Names that begin so, in order. What lies deeper, or is called otherwise than `isName` allows, is somebody else's. */
  list(prefix: string): Promise<readonly string[]>;
  /** The files of `list`, each with the length that `get` would return. No file is read. */
  sizes(prefix: string): Promise<Sizes>;
  /** One that is not there is no error. */
  delete(name: string): Promise<void>;
};

const part = /^[\w-][\w.-]*$/;

/** A file at the top, or in a directory there. Such names are the same in a directory, a URL and an XML document. */
export function isName(name: string): boolean {
  const parts = name.split('/');
  return parts.length <= 2 && parts.every((one) => part.test(one));
}

export function assertName(name: string): void {
  assert(isName(name), () => `a file is not called ${name}`);
}
