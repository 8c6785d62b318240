import { open } from 'node:fs/promises';

/** Makes the entries of a directory durable. An fsync of a file does not persist its name. */
export async function syncDirectory(path: string): Promise<void> {
  const directory = await open(path, 'r');
  try {
    await directory.sync();
  } finally {
    await directory.close();
  }
}
