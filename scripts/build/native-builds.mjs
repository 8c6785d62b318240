// Copies the native builds of both storage engines into dist/rocksdb and dist/leveldb, with their licences.
import { cpSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { brotliCompress, constants } from 'node:zlib';
import { hideRegexSymbols } from './hide-regex-symbols.mjs';

/**
 * `plain` matches the platforms whose builds load straight from the package, also where no directory is writable. The
 * others are compressed, and src/storage/engine/packed-builds.ts unpacks them.
 */
const engines = {
  rocksdb: {
    source: 'rocksdb',
    plain: /^linux-/,
    licences: {
      'LICENSE.binding': 'LICENSE',
      'LICENSE.rocksdb': 'deps/rocksdb/rocksdb/LICENSE.Apache',
      'LICENSE.leveldb': 'deps/rocksdb/rocksdb/LICENSE.leveldb',
      'LICENSE.snappy': 'deps/snappy/snappy-1.1.7/COPYING',
    },
  },
  leveldb: {
    source: 'classic-level',
    plain: /^linux-(x64|arm64)\b/,
    licences: {
      'LICENSE.binding': 'LICENSE',
      'LICENSE.leveldb': 'deps/leveldb/leveldb-1.20/LICENSE',
      'LICENSE.snappy': 'deps/snappy/snappy/COPYING',
    },
  },
};

const snappy = { name: 'snappy', version: '1.1.7', license: 'BSD-3-Clause', purl: 'pkg:github/google/snappy@1.1.7' };

/** The C++ libraries that are linked into the builds, by directory. A test compares the versions with the sources. */
export const nativeLibraries = {
  'dist/rocksdb': [
    { name: 'rocksdb', version: '6.17.3', license: 'Apache-2.0', purl: 'pkg:github/facebook/rocksdb@v6.17.3' },
    snappy,
  ],
  'dist/leveldb': [
    { name: 'leveldb', version: '1.20', license: 'BSD-3-Clause', purl: 'pkg:github/google/leveldb@v1.20' },
    snappy,
  ],
};

/** The highest quality would save another tenth, and add half a minute to every build. */
const params = { [constants.BROTLI_PARAM_QUALITY]: 5 };

async function compress(path) {
  writeFileSync(`${path}.br`, await promisify(brotliCompress)(readFileSync(path), { params }));
  rmSync(path);
}

if (import.meta.main) {
  const root = join(import.meta.dirname, '..', '..');
  for (const [name, { source, plain, licences }] of Object.entries(engines)) {
    const [from, to] = [join(root, 'node_modules', source), join(root, 'dist', name)];
    const prebuilds = join(to, 'prebuilds');
    rmSync(to, { recursive: true, force: true });
    cpSync(join(from, 'prebuilds'), prebuilds, { recursive: true });
    if (name === 'rocksdb') hideRegexSymbols(prebuilds);
    const rare = readdirSync(prebuilds, { recursive: true }).filter(
      (path) => path.endsWith('.node') && !plain.test(path),
    );
    await Promise.all(rare.map((path) => compress(join(prebuilds, path))));
    for (const [file, path] of Object.entries(licences)) cpSync(join(from, path), join(to, file));
  }
}
