/**
 * Unpacks native builds on first use. To keep the package small, it holds the builds for rarely used platforms compressed, as
 * `prebuilds/<platform>-<architectures>/<name>.node.br`.
 */
import { createHash } from 'node:crypto';
import {
  existsSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, dirname, join } from 'node:path';
import { brotliDecompressSync } from 'node:zlib';
import { RingraftError } from '../../base/index.js';

const compressedSuffix = '.br';

/** The compressed builds for this machine, relative to `directory`. */
function packedBuildsIn(directory: string): readonly string[] {
  const isForThisMachine = (path: string): boolean => {
    const [platform, architectures = ''] = basename(dirname(path)).split('-');
    return platform === process.platform && architectures.split('+').includes(process.arch);
  };
  const paths = readdirSync(directory, { recursive: true, encoding: 'utf8' });
  return paths.filter((path) => path.endsWith(compressedSuffix) && isForThisMachine(path)).sort();
}

/** Code is loaded from this directory, so no other user may have created it or be able to write to it. */
function privateDirectoryIn(parent: string): string {
  const uid = process.getuid?.();
  const directory = join(parent, `ringraft-builds-${uid ?? 'user'}`);
  mkdirSync(directory, { recursive: true, mode: 0o700 });
  const stat = lstatSync(directory);
  // On Windows, which has no user ids, every user has a separate temporary directory.
  if (uid === undefined || (stat.isDirectory() && stat.uid === uid && (stat.mode & 0o022) === 0)) return directory;
  throw new RingraftError('CONFIG', `${directory} is not private to this user: remove it, or set TMPDIR`);
}

function unpack(compressed: Buffer, path: string): void {
  const build = brotliDecompressSync(compressed);
  const isUnpacked = (): boolean => existsSync(path) && readFileSync(path).equals(build);
  if (isUnpacked()) return;
  const tempPath = `${path}.${process.pid}.tmp`;
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(tempPath, build);
  try {
    renameSync(tempPath, path);
  } catch (error) {
    // Windows does not replace a file that another node has unpacked and loaded meanwhile.
    rmSync(tempPath, { force: true });
    if (!isUnpacked()) throw error;
  }
}

/** Returns the directory whose `prebuilds` hold this machine's builds: `directory` itself, unless they are compressed there. */
export function withUnpackedBuilds(directory: string, tempDirectory = tmpdir()): string {
  const builds = packedBuildsIn(directory).map((path) => ({ path, compressed: readFileSync(join(directory, path)) }));
  if (builds.length === 0) return directory;
  const hash = createHash('sha256');
  for (const { compressed } of builds) hash.update(compressed);
  const targetDirectory = join(privateDirectoryIn(tempDirectory), hash.digest('hex').slice(0, 16));
  for (const { path, compressed } of builds)
    unpack(compressed, join(targetDirectory, path.slice(0, -compressedSuffix.length)));
  return targetDirectory;
}
