/**
 * The console's static files: those that scripts/build/bundle.mjs builds from src/tools/console/pages, and the licences of
 * the bundled libraries.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { packageRoot, RingraftError } from '../../base/index.js';

export type PageFile = { readonly type: string; readonly bytes: Buffer };

const contentTypes = {
  'index.html': 'text/html; charset=utf-8',
  'console.js': 'text/javascript; charset=utf-8',
  'console.css': 'text/css; charset=utf-8',
  'icon.svg': 'image/svg+xml',
  'LICENSES.txt': 'text/plain; charset=utf-8',
} as const;

/** Returns the files by their URL path after the token. The path of `index.html` is empty. */
export function readPageFiles(): ReadonlyMap<string, PageFile> {
  const directory = join(packageRoot(), 'dist', 'console');
  try {
    return new Map(
      Object.entries(contentTypes).map(([name, type]) => [
        name === 'index.html' ? '' : name,
        { type, bytes: readFileSync(join(directory, name)) },
      ]),
    );
  } catch (cause) {
    throw new RingraftError(
      'CONFIG',
      `cannot read the console's pages in ${directory}; reinstall or rebuild the package`,
      { cause },
    );
  }
}
