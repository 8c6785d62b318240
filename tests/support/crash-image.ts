/** The files that a node in this process would leave behind if the process were killed now. */
import { copyFileSync, linkSync, mkdirSync, readdirSync, renameSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { isMissing } from '../../src/base/index.js';

/** Longer than the resolution of file times, so that a write during the copy changes the listing. */
const tickMs = 11;

const listingOf = (directory: string) =>
  readdirSync(directory, { recursive: true, encoding: 'utf8' })
    .sort()
    .map((name) => {
      const stat = statSync(join(directory, name));
      return { name, isDirectory: stat.isDirectory(), size: stat.size, mtimeMs: stat.mtimeMs };
    });

/** Returns false if a thread has changed the directory meanwhile. */
function copy(directory: string, image: string): boolean {
  rmSync(image, { recursive: true, force: true });
  mkdirSync(image);
  try {
    const listing = listingOf(directory);
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, tickMs);
    for (const { name, isDirectory } of listing) {
      if (isDirectory) mkdirSync(join(image, name));
      // The files of the disk reserve are large, and their content means nothing.
      else (name.endsWith('reserve') ? linkSync : copyFileSync)(join(directory, name), join(image, name));
    }
    return isDeepStrictEqual(listing, listingOf(directory));
  } catch (error) {
    if (isMissing(error)) return false;
    throw error;
  }
}

/**
 * Copies the directory without yielding, so the node starts no write meanwhile. The returned function replaces the
 * directory with the copy.
 */
export function takeCrashImage(directory: string): () => void {
  const image = `${directory}.crashed`;
  mkdirSync(directory, { recursive: true });
  while (!copy(directory, image));
  return () => {
    rmSync(directory, { recursive: true });
    renameSync(image, directory);
  };
}
