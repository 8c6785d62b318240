/** What a browser loads: three files that scripts/bundle.mjs makes of src/tools/console/pages, and the licences of the libraries in them. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { packageRoot, RingraftError } from '../../base/index.js';

export type PageFile = { readonly type: string; readonly bytes: Buffer };

const files = {
  'index.html': 'text/html; charset=utf-8',
  'console.js': 'text/javascript; charset=utf-8',
  'console.css': 'text/css; charset=utf-8',
  'icon.svg': 'image/svg+xml',
  'LICENSES.txt': 'text/plain; charset=utf-8',
} as const;

/** By their paths below the token; the first page has none. */
export function readPageFiles(): ReadonlyMap<string, PageFile> {
  const directory = join(packageRoot(), 'dist', 'console');
  try {
    return new Map(
      Object.entries(files).map(([name, type]) => [
        name === 'index.html' ? '' : name,
        { type, bytes: readFileSync(join(directory, name)) },
      ]),
    );
  } catch (cause) {
    throw new RingraftError('CONFIG', `the pages of the console are not in ${directory}: were they built?`, { cause });
  }
}
