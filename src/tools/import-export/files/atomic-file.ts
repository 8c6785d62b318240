/**
 * Atomic file output: writes to a temporary file and renames it when complete. Until then, an existing file stays
 * unchanged.
 */
import { createWriteStream, type WriteStream } from 'node:fs';
import { realpath, rename, rm, stat } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { createGzip } from 'node:zlib';
import { messageOf, RingraftError, syncDirectory } from '../../../base/index.js';
import { escaperForPath, write } from '../../terminal/index.js';
import { hasGzipExtension } from './file-name.js';

export type FileOutput = {
  write(text: string): Promise<void>;
  /** Completes the file, and resolves once it is durable. */
  finish(): Promise<void>;
  /** Discards the partial output, and leaves an existing file unchanged. */
  abandon(): Promise<void>;
};

const writeError = (path: string, cause: unknown): RingraftError =>
  new RingraftError('BAD_REQUEST', `cannot write ${path}: ${messageOf(cause)}`, { cause });

/** The output is gzipped if `path` ends in `.gz`. Only its owner may read a new file, and an existing one keeps its mode. */
export async function openAtomicFile(path: string): Promise<FileOutput> {
  if (path === '') throw writeError('the file', new Error('its name is empty'));
  // For a symbolic link, the target is replaced, not the link.
  const target = await realpath(path).catch(() => path);
  const existingStats = await stat(target).catch(() => undefined);
  if (existingStats?.isDirectory() === true) throw writeError(path, new Error('it is a directory'));
  // A pipe or device has no earlier content to protect, so it is written directly.
  if (existingStats !== undefined && !existingStats.isFile())
    return streamOutput(path, createWriteStream(target), noFinalizer);
  const tempPath = join(dirname(target), `.${basename(target)}.${process.pid}.partial`);
  const file = createWriteStream(tempPath, { mode: existingStats?.mode ?? 0o600, flush: true });
  return streamOutput(path, file, {
    async commit() {
      await rename(tempPath, target);
      await syncDirectory(dirname(target));
    },
    remove: () => rm(tempPath, { force: true }),
  });
}

type Finalizer = { commit(): Promise<void>; remove(): Promise<void> };
const noFinalizer: Finalizer = { commit: async () => {}, remove: async () => {} };

function streamOutput(path: string, file: WriteStream, finalizer: Finalizer): FileOutput {
  let failure: { readonly cause: unknown } | undefined;
  const fail = (cause: unknown): void => {
    failure ??= { cause };
  };
  const closed = new Promise<void>((resolve) => file.on('error', fail).once('close', resolve));
  const gzip = hasGzipExtension(path) ? createGzip() : undefined;
  gzip?.on('error', fail).pipe(file);
  const target = gzip ?? file;
  const escapeText = escaperForPath(path);
  const throwIfFailed = (): void => {
    if (failure !== undefined) throw writeError(path, failure.cause);
  };
  return {
    async write(text) {
      throwIfFailed();
      // A failed stream never drains, but it does close.
      await Promise.race([write(target, escapeText(text)), closed]);
      throwIfFailed();
    },
    async finish() {
      target.end();
      await closed;
      throwIfFailed();
      await finalizer.commit().catch(fail);
      throwIfFailed();
    },
    async abandon() {
      file.destroy();
      await closed;
      await finalizer.remove();
    },
  };
}
