/** The files that a node in this process would leave behind if the process were killed now. */
import { copyFileSync, linkSync, mkdirSync, readdirSync, renameSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { isFileNotFound } from '../../../src/base/index.js';

/** Longer than the resolution of file times, so that a write during the copy changes the listing. */
const fileTimeTickMs = 11;

const listingOf = (directory: string) =>
  readdirSync(directory, { recursive: true, encoding: 'utf8' })
    .sort()
    .map((name) => {
      const stat = statSync(join(directory, name));
      return { name, isDirectory: stat.isDirectory(), size: stat.size, mtimeMs: stat.mtimeMs };
    });

/** Returns false if a thread has changed the directory meanwhile. */
function tryCopy(directory: string, imageDirectory: string): boolean {
  rmSync(imageDirectory, { recursive: true, force: true });
  mkdirSync(imageDirectory);
  try {
    const listing = listingOf(directory);
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, fileTimeTickMs);
    for (const { name, isDirectory } of listing) {
      if (isDirectory) mkdirSync(join(imageDirectory, name));
      // The files of the disk reserve are large, and their content means nothing.
      else (name.endsWith('reserve') ? linkSync : copyFileSync)(join(directory, name), join(imageDirectory, name));
    }
    return isDeepStrictEqual(listing, listingOf(directory));
  } catch (error) {
    if (isFileNotFound(error)) return false;
    throw error;
  }
}

/**
 * Copies the directory without yielding, so the node starts no write meanwhile. The returned function replaces the
 * directory with the copy.
 */
export function takeCrashImage(directory: string): () => void {
  const imageDirectory = `${directory}.crashed`;
  mkdirSync(directory, { recursive: true });
  while (!tryCopy(directory, imageDirectory));
  return () => {
    rmSync(directory, { recursive: true });
    renameSync(imageDirectory, directory);
  };
}
