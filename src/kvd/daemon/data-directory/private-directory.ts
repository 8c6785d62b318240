/** Keeps the other users of the machine out of a node's data directory. */
import { chmod, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { listDirectory } from './state-directory.js';

const stickyBit = 0o1000;
const groupAndOtherBits = 0o077;
/** The entries of a data directory that hold keys and values. */
const dataEntryPattern = /^(log|staging|state(\.\w+)?)$/;

/** Returns false if the path stays open. A directory with the sticky bit, such as /tmp, is meant to be shared. */
async function restrictToOwner(path: string): Promise<boolean> {
  try {
    const { mode } = await stat(path);
    if ((mode & stickyBit) !== 0) return false;
    if ((mode & groupAndOtherBits) !== 0) await chmod(path, mode & 0o7777 & ~groupAndOtherBits);
    return true;
  } catch {
    // Another user owns the path, or its file system has no modes.
    return false;
  }
}

/**
 * The directory may be the root of a volume, whose mode the node cannot change. Then its entries are restricted instead,
 * and the umask of kvd covers the later ones.
 */
export async function makeDirectoryPrivate(directory: string): Promise<void> {
  if (await restrictToOwner(directory)) return;
  for (const name of await listDirectory(directory))
    if (dataEntryPattern.test(name)) await restrictToOwner(join(directory, name));
}
