/** Goal: every platform that the engines' packages have a build for has one here, and a compressed build loads. */
import { execFileSync } from 'node:child_process';
import { chmodSync, existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { brotliCompressSync, brotliDecompressSync, constants } from 'node:zlib';
import nodeGypBuild from 'node-gyp-build';
import test from '#ava';
import { packageRoot } from '../../../../src/base/index.js';
import { withUnpackedBuilds } from '../../../../src/storage/engine/packed-builds.js';
import { inDirectory } from '../../../support/temporary-directory.js';

const leveldb = join(packageRoot(), 'dist', 'leveldb');

test('every build of both engines is shipped, plain or compressed', (t) => {
  for (const [name, source] of Object.entries({ rocksdb: 'rocksdb', leveldb: 'classic-level' })) {
    const original = join(packageRoot(), 'node_modules', source, 'prebuilds');
    const builds = readdirSync(original, { recursive: true, encoding: 'utf8' }).filter((path) =>
      path.endsWith('.node'),
    );
    t.true(builds.length >= 4);
    for (const path of builds) {
      const shipped = join(packageRoot(), 'dist', name, 'prebuilds', path);
      if (existsSync(shipped)) continue;
      t.notRegex(path, /^linux-(x64|arm64)/, 'servers need no writable temporary directory');
      t.true(brotliDecompressSync(readFileSync(`${shipped}.br`)).equals(readFileSync(join(original, path))), path);
    }
  }
});

test('a compressed build is unpacked into a private directory, and loads', (t) =>
  inDirectory('packed', async (directory) => {
    const build = nodeGypBuild.resolve(withUnpackedBuilds(leveldb, directory));
    const engine = join(directory, 'engine');
    const packed = join(engine, `${relative(dirname(dirname(dirname(build))), build)}.br`);
    mkdirSync(dirname(packed), { recursive: true });
    writeFileSync(packed, brotliCompressSync(readFileSync(build), { params: { [constants.BROTLI_PARAM_QUALITY]: 1 } }));

    const unpacked = withUnpackedBuilds(engine, directory);
    const file = nodeGypBuild.resolve(unpacked);
    writeFileSync(file, 'damaged');
    t.is(withUnpackedBuilds(engine, directory), unpacked);
    t.is(
      execFileSync(process.execPath, ['-p', 'typeof require(process.argv[1]).db_open', file]).toString(),
      'function\n',
    );

    chmodSync(dirname(unpacked), 0o777);
    t.throws(() => withUnpackedBuilds(engine, directory), { code: 'CONFIG', message: /not private/ });
  }));
