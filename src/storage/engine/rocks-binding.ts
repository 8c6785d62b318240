/**
 * Loads RocksDB's native code from `dist/rocksdb`, in bundled and unbundled code alike. The files of the `rocksdb` package are not used
 * directly: they abort on Node 22 and newer (scripts/build/hide-regex-symbols.mjs repairs the copy), and as a dependency npm would compile
 * that package for a quarter of an hour wherever it does not load.
 */
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import nodeGypBuild from 'node-gyp-build';
import { messageOf, packageRoot } from '../../base/index.js';
import { withUnpackedBuilds } from './packed-builds.js';

/** The directory that holds `prebuilds`. The `rocksdb` package reads the same environment variable. */
export const rocksdbDirectory = (): string =>
  process.env.ROCKSDB_PREBUILD ?? withUnpackedBuilds(join(packageRoot(), 'dist', 'rocksdb'));

/** Rejects where the native code does not load. */
export function loadRocksdb(): Promise<typeof import('level-rocksdb')> {
  process.env.ROCKSDB_PREBUILD = rocksdbDirectory();
  return import('level-rocksdb');
}

const probeScript = `try {
  process.dlopen({ exports: {} }, process.argv[1]);
} catch ({ message }) {
  process.stdout.write(message);
  process.exitCode = 1;
}`;

const firstLine = (text: string): string => text.replace(/\n.*/s, '');

/**
 * Why RocksDB does not load with this Node on this machine, or undefined if it loads. A child process tries it, because an
 * incompatible build aborts the process that loads it.
 */
export async function rocksdbLoadFailure(): Promise<string | undefined> {
  let file: string;
  try {
    file = nodeGypBuild.resolve(rocksdbDirectory());
  } catch (error) {
    return firstLine(messageOf(error));
  }
  return new Promise((resolve) => {
    execFile(process.execPath, ['-e', probeScript, file], (error, stdout) => {
      const abortMessage = `its build is incompatible with Node ${process.versions.node} (${error?.signal ?? error?.code})`;
      resolve(error === null ? undefined : firstLine(stdout) || abortMessage);
    });
  });
}
