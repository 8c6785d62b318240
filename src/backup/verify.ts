/** Whether the files of a backup are those that its manifest names. */
import type { Layer } from './chain.js';
import { sha256Of } from './file-writer.js';
import type { BackupFile } from './manifest.js';

export type WrongFile = { readonly name: string; readonly wrong: 'missing' | 'changed' };

export async function verifyLayer(
  { manifest, read }: Layer,
  onFile: (file: BackupFile) => void = () => {},
): Promise<readonly WrongFile[]> {
  const wrong: WrongFile[] = [];
  for (const file of manifest.files) {
    const { name, sha256 } = file;
    const bytes = await read(name);
    if (bytes === undefined) wrong.push({ name, wrong: 'missing' });
    else if (sha256Of(bytes) !== sha256) wrong.push({ name, wrong: 'changed' });
    onFile(file);
  }
  return wrong;
}
