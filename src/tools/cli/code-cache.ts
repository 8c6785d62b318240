/**
 * Loads kvctl's bundle with V8's code cache. Compiling takes most of a short command's time. Each command has its own
 * cache file, which holds the functions that it ran. With Node's `enableCompileCache`, a command starts more slowly.
 *
 * The cache is optional: no failure to read or write it fails a command.
 */

// An `import` of these modules would evaluate all their lazy exports.
const { createHash } = process.getBuiltinModule('node:crypto');
const fs = process.getBuiltinModule('node:fs');
const { createRequire } = process.getBuiltinModule('node:module');
const { join } = process.getBuiltinModule('node:path');
const { Script } = process.getBuiltinModule('node:vm');

const maxCacheFiles = 16;

export type LoadedProgram<Exports> = {
  readonly exports: Exports;
  /** Writes the cache file, unless a valid one exists. */
  saveCache(): void;
};

const isOwnedByUser = ({ uid }: { readonly uid: number }): boolean => uid === process.getuid?.();

/** Undefined without a home directory of this user's own. Under sudo, HOME may still be that of another user. */
function cacheDirectory({ XDG_CACHE_HOME, HOME, NODE_DISABLE_COMPILE_CACHE }: NodeJS.ProcessEnv): string | undefined {
  const baseDirectory = XDG_CACHE_HOME || HOME;
  if (!baseDirectory?.startsWith('/') || NODE_DISABLE_COMPILE_CACHE || !isOwnedByUser(fs.statSync(baseDirectory)))
    return undefined;
  return join(baseDirectory, XDG_CACHE_HOME ? '' : '.cache', 'ringraft');
}

/** V8 compares only the length of the source, so the name must change with every build and installation. */
function cacheName(programPath: string, command: string): string {
  const { ino, size, ctimeMs } = fs.statSync(programPath);
  return ['kvctl', command, process.version, process.arch, ino, size, ctimeMs].join('-');
}

/** V8 does not verify a cache, and crashes on a damaged one, so the file ends with a checksum. */
const checksumOf = (data: Buffer): Buffer => createHash('sha1').update(data).digest();
const checksumBytes = 20;

/** The file holds code, so it counts only if no other user can have written it. */
function readCache(path: string): Buffer | undefined {
  const fd = fs.openSync(path, 'r');
  try {
    const stats = fs.fstatSync(fd);
    if (!isOwnedByUser(stats) || (stats.mode & 0o022) !== 0) return undefined;
    const content = fs.readFileSync(fd);
    const data = content.subarray(0, -checksumBytes);
    return checksumOf(data).equals(content.subarray(-checksumBytes)) ? data : undefined;
  } finally {
    fs.closeSync(fd);
  }
}

function writeCache(directory: string, name: string, data: Buffer): void {
  fs.mkdirSync(directory, { recursive: true, mode: 0o700 });
  const newestFirst = fs
    .readdirSync(directory)
    .filter((fileName) => fileName.startsWith('kvctl-'))
    .map((fileName) => join(directory, fileName))
    .map((path) => ({ path, writtenMs: fs.statSync(path, { throwIfNoEntry: false })?.mtimeMs ?? 0 }))
    .sort((a, b) => b.writtenMs - a.writtenMs);
  for (const { path } of newestFirst.slice(maxCacheFiles - 1)) fs.rmSync(path, { force: true });
  const tempPath = join(directory, `${name}.${process.pid}`);
  try {
    fs.writeFileSync(tempPath, Buffer.concat([data, checksumOf(data)]), { flag: 'wx', mode: 0o600 });
    fs.renameSync(tempPath, join(directory, name));
  } finally {
    fs.rmSync(tempPath, { force: true });
  }
}

function tryOrUndefined<T>(work: () => T): T | undefined {
  try {
    return work();
  } catch {
    return undefined;
  }
}

/** Evaluates a CommonJS bundle in ASCII that expects its own URL in `moduleUrl`. */
export function loadProgram<Exports>(url: URL, command: string): LoadedProgram<Exports> {
  const path = fs.realpathSync(url);
  const directory = tryOrUndefined(() => cacheDirectory(process.env));
  const name = cacheName(path, command);
  const cachedData = directory === undefined ? undefined : tryOrUndefined(() => readCache(join(directory, name)));
  const source = `(function (module, require, moduleUrl) {${fs.readFileSync(path, 'latin1')}\n})`;
  const script = new Script(source, { filename: path, ...(cachedData && { cachedData }) });
  const module = { exports: {} as Exports };
  script.runInThisContext()(module, createRequire(url), url.href);
  return {
    exports: module.exports,
    saveCache() {
      if (directory === undefined || script.cachedDataRejected === false) return;
      tryOrUndefined(() => writeCache(directory, name, script.createCachedData()));
    },
  };
}
