/**
 * Builds a kvd with short timeouts: what normally takes minutes takes seconds. It runs unbundled, as mutant builds do.
 */
import { cpSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';

const distDirectory = join(dirname(fileURLToPath(import.meta.url)), '..', '..');

/** The constants to override and their new values, by file of `src`. */
export type ConstantOverrides = Readonly<Record<string, Readonly<Record<string, number>>>>;

export function shortTimeoutBuild(overrides: ConstantOverrides): { readonly kvd: string; remove(): void } {
  const directory = mkdtempSync(join(distDirectory, 'hasty-'));
  cpSync(join(distDirectory, 'src'), join(directory, 'src'), { recursive: true });
  for (const [file, constants] of Object.entries(overrides)) {
    const path = join(directory, 'src', file.replace(/\.ts$/, '.js'));
    let text = readFileSync(path, 'utf8');
    for (const [name, value] of Object.entries(constants)) {
      const patchedText = text.replace(new RegExp(`(const ${name} = )[\\d_]+;`), `$1${value};`);
      if (patchedText === text) throw new Error(`${file} has no constant ${name}`);
      text = patchedText;
    }
    writeFileSync(path, text);
  }
  return {
    kvd: join(directory, 'src', 'kvd', 'main.js'),
    remove: () => rmSync(directory, { recursive: true, force: true }),
  };
}
