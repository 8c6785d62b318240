import { existsSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { assert } from '../assert.js';

/**
 * Returns the directory of this package: the nearest ancestor of the running file that has a package.json. The depth
 * differs between compiled code (`dist/src/...`) and bundled code (`dist/bin`).
 */
export function packageRoot(): string {
  let directory = dirname(fileURLToPath(import.meta.url));
  while (!existsSync(join(directory, 'package.json'))) {
    assert(dirname(directory) !== directory, 'no package.json found above this program');
    directory = dirname(directory);
  }
  return directory;
}
