/**
 * Loads RocksDB's native code from `dist/rocksdb`, in bundled and unbundled code alike. The files of the `rocksdb` package are not used
 * directly: they abort on Node 22 and newer (scripts/build/hide-regex-symbols.mjs repairs the copy), and as a dependency npm would compile
 * that package for a quarter of an hour wherever it does not load.
 */
import { type ExecFileException, execFile } from 'node:child_process';
import { join } from 'node:path';
import nodeGypBuild from 'node-gyp-build';
import { isFileLimitError, isFileNotFound, messageOf, packageRoot } from '../../base/index.js';
import { withUnpackedBuilds } from './packed-builds.js';

/** The directory that holds `prebuilds`. The `rocksdb` package reads the same environment variable. */
const rocksdbDirectory = (): string =>
  process.env.ROCKSDB_PREBUILD ?? withUnpackedBuilds(join(packageRoot(), 'dist', 'rocksdb'));

/** Rejects where the native code does not load. */
export function loadRocksdb(): Promise<typeof import('level-rocksdb')> {
  process.env.ROCKSDB_PREBUILD = rocksdbDirectory();
  return import('level-rocksdb');
}

/** The probe prints this first. If it is missing, the probe has failed for a reason other than RocksDB. */
const startLine = 'loading\n';
const probeScript = `const { writeSync } = require('node:fs');
writeSync(1, ${JSON.stringify(startLine)});
try {
  process.dlopen({ exports: {} }, process.argv[1]);
} catch ({ message }) {
  writeSync(1, message);
  process.exitCode = 1;
}`;
const probeTimeoutMs = 60_000;
/** An incompatible build raises none of these. They come from the timeout, the kernel or an operator. */
const externalSignals: readonly unknown[] = ['SIGKILL', 'SIGTERM', 'SIGINT', 'SIGHUP', 'SIGQUIT'];
const memoryShortagePattern = /cannot allocate memory$|out of memory|failed to map segment/i;

const firstLine = (text: string): string => text.replace(/\n.*/s, '');

function runProbe(file: string): Promise<{ readonly error: ExecFileException | null; readonly stdout: string }> {
  // A preloaded module could keep the probe running, or fail there because the node's own process has its port.
  const env = { ...process.env, NODE_OPTIONS: undefined };
  const options = { env, timeout: probeTimeoutMs, killSignal: 'SIGKILL' } as const;
  return new Promise((resolve) => {
    execFile(process.execPath, ['-e', probeScript, file], options, (error, stdout) => resolve({ error, stdout }));
  });
}

/**
 * Why RocksDB does not load with this Node on this machine, or undefined if it loads. A child process tries it, because an
 * incompatible build aborts the process that loads it. Rejects if the attempt proves neither, as in a shortage of memory,
 * files or processes, because a node keeps its first engine for good.
 */
export async function rocksdbLoadFailure(): Promise<string | undefined> {
  let file: string;
  try {
    file = nodeGypBuild.resolve(rocksdbDirectory());
  } catch (error) {
    // node-gyp-build gives no code to its error for a platform without a build.
    if (isFileNotFound(error) || (error as NodeJS.ErrnoException).code === undefined)
      return firstLine(messageOf(error));
    throw error;
  }
  const { error, stdout } = await runProbe(file);
  if (error === null) return undefined;
  const [reason, ending] = [firstLine(stdout.slice(startLine.length)), error.signal ?? error.code];
  const isShortage = isFileLimitError(reason) || memoryShortagePattern.test(reason);
  if (!stdout.startsWith(startLine) || externalSignals.includes(error.signal) || isShortage)
    throw new Error(`cannot test whether RocksDB loads: ${reason || `the test process failed with ${ending}`}`, {
      cause: error,
    });
  return reason || `its build is incompatible with Node ${process.versions.node} (${ending})`;
}
