import { fsync } from 'node:fs';
import { type FileHandle, open } from 'node:fs/promises';
import { promisify } from 'node:util';

/** Use this instead of `handle.sync()`: Yarn's Plug'n'Play replaces Node's file handles with its own, which lack that method. */
export const fsyncFileHandle = (handle: FileHandle): Promise<void> =>
  process.versions.pnp === undefined ? handle.sync() : promisify(fsync)(handle.fd);

/** Makes the entries of a directory durable. An fsync of a file does not persist its name. */
export async function syncDirectory(path: string): Promise<void> {
  const directory = await open(path, 'r');
  try {
    await fsyncFileHandle(directory);
  } finally {
    await directory.close();
  }
}
