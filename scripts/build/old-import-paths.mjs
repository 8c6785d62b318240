// Programs for release 0.1 import the direct client and the NATS connection by their paths in dist/src. In a checkout
// these files serve them, and in the package an entry of `exports` does (pack.mjs).
import { mkdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';

const modules = {
  'dist/src/client/index.js':
    "export { consistencies } from './core/index.js';\nexport { connectClient } from './direct/index.js';\n",
  'dist/src/transport/index.js': "export * from '../protocol/transport/index.js';\n",
};

export function writeOldImportPaths(root) {
  for (const [path, text] of Object.entries(modules)) {
    mkdirSync(dirname(join(root, path)), { recursive: true });
    writeFileSync(join(root, path), text);
  }
}
