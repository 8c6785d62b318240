/**
 * Where backups lie: whole files by names such as `2026/manifest.json`. They are written once, never changed, and small enough for memory.
 *
 * Invariant: who finds a file finds all of it, whatever became of whoever wrote it.
 */
import { assert } from '../base/index.js';

/** Whoever writes more cuts it into several: every place takes a file of this size in one request. */
export const maxFileBytes = 64 * 1024 * 1024;

export type Storage = {
  /** For people. */
  readonly shown: string;
  /** Replaces what has the name. */
  put(name: string, bytes: Buffer): Promise<void>;
  /** undefined: there is none. */
  get(name: string): Promise<Buffer | undefined>;
  /** Names that begin so, in order. */
  list(prefix: string): Promise<readonly string[]>;
  /** One that is not there is no error. */
  delete(name: string): Promise<void>;
};

const part = /^[\w-][\w.-]*$/;

/** Such names are the same in a directory, a URL and an XML document. */
export function assertName(name: string): void {
  assert(
    name.split('/').every((one) => part.test(one)),
    () => `a file is not called ${name}`,
  );
}
