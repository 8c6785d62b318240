/**
 * Atomic file output: writes to a temporary file and renames it when complete. Until then, an existing file stays
 * unchanged.
 */
import { createWriteStream, type WriteStream } from 'node:fs';
import { realpath, rename, rm, stat } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { createGzip } from 'node:zlib';
import { messageOf, RingraftError, syncDirectory } from '../../base/index.js';
import { guardOfPath, write } from '../terminal/index.js';
import { isPackedName } from './file-name.js';

export type Output = {
  write(text: string): Promise<void>;
  /** Completes the file, and resolves once it is durable. */
  finish(): Promise<void>;
  /** Discards the partial output, and leaves an existing file unchanged. */
  abandon(): Promise<void>;
};

const cannotWrite = (path: string, cause: unknown): RingraftError =>
  new RingraftError('BAD_REQUEST', `cannot write ${path}: ${messageOf(cause)}`, { cause });

/** The output is gzipped if `path` ends in `.gz`. */
export async function openAtomicFile(path: string): Promise<Output> {
  if (path === '') throw cannotWrite('the file', new Error('its name is empty'));
  // For a symbolic link, the target is replaced, not the link.
  const target = await realpath(path).catch(() => path);
  const before = await stat(target).catch(() => undefined);
  if (before?.isDirectory() === true) throw cannotWrite(path, new Error('it is a directory'));
  // A pipe or device has no earlier content to protect, so it is written directly.
  if (before !== undefined && !before.isFile()) return streamOutput(path, createWriteStream(target), noEnd);
  const partial = join(dirname(target), `.${basename(target)}.${process.pid}.partial`);
  const file = createWriteStream(partial, { mode: before?.mode ?? 0o666, flush: true });
  return streamOutput(path, file, {
    async keep() {
      await rename(partial, target);
      await syncDirectory(dirname(target));
    },
    remove: () => rm(partial, { force: true }),
  });
}

type End = { keep(): Promise<void>; remove(): Promise<void> };
const noEnd: End = { keep: async () => {}, remove: async () => {} };

function streamOutput(path: string, file: WriteStream, end: End): Output {
  let failure: { readonly cause: unknown } | undefined;
  const fail = (cause: unknown): void => {
    failure ??= { cause };
  };
  const closed = new Promise<void>((resolve) => file.on('error', fail).once('close', resolve));
  const packer = isPackedName(path) ? createGzip() : undefined;
  packer?.on('error', fail).pipe(file);
  const target = packer ?? file;
  const guard = guardOfPath(path);
  const check = (): void => {
    if (failure !== undefined) throw cannotWrite(path, failure.cause);
  };
  return {
    async write(text) {
      check();
      // A failed stream never drains, but it does close.
      await Promise.race([write(target, guard(text)), closed]);
      check();
    },
    async finish() {
      target.end();
      await closed;
      check();
      await end.keep().catch(fail);
      check();
    },
    async abandon() {
      file.destroy();
      await closed;
      await end.remove();
    },
  };
}
