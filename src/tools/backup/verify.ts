/** Verifies the files of a backup against the checksums in its manifest. */
import { isRingraftError } from '../../base/index.js';
import { sha256Of } from './data-files/file-writer.js';
import type { BackupFile, ChainLayer } from './manifest.js';

export type DamagedFile = { readonly name: string; readonly wrong: 'missing' | 'changed' };

async function validateFile(
  { read }: ChainLayer,
  { name, sha256 }: BackupFile,
): Promise<DamagedFile['wrong'] | undefined> {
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
  layer: ChainLayer,
  onFile: (file: BackupFile) => void = () => {},
): Promise<readonly DamagedFile[]> {
  const wrong: DamagedFile[] = [];
  for (const file of layer.manifest.files) {
    const problem = await validateFile(layer, file);
    if (problem !== undefined) wrong.push({ name: file.name, wrong: problem });
    onFile(file);
  }
  return wrong;
}
