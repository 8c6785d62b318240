/** Verifies the files of a backup against the checksums in its manifest. */
import { isRingraftError } from '../../base/index.js';
import { sha256Of } from './file-writer.js';
import type { BackupFile, Layer } from './manifest.js';

export type WrongFile = { readonly name: string; readonly wrong: 'missing' | 'changed' };

async function wrongWith({ read }: Layer, { name, sha256 }: BackupFile): Promise<WrongFile['wrong'] | undefined> {
  try {
    const bytes = await read(name);
    if (bytes === undefined) return 'missing';
    return sha256Of(bytes) === sha256 ? undefined : 'changed';
  } catch (error) {
    // An encrypted file that was changed does not decrypt.
    if (isRingraftError(error, 'CORRUPT')) return 'changed';
    throw error;
  }
}

export async function verifyLayer(
  layer: Layer,
  onFile: (file: BackupFile) => void = () => {},
): Promise<readonly WrongFile[]> {
  const wrong: WrongFile[] = [];
  for (const file of layer.manifest.files) {
    const found = await wrongWith(layer, file);
    if (found !== undefined) wrong.push({ name: file.name, wrong: found });
    onFile(file);
  }
  return wrong;
}
