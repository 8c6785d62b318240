/** Lets an import read its input twice: once to verify it, and once to store it. */
import { randomUUID } from 'node:crypto';
import { createReadStream } from 'node:fs';
import { type FileHandle, open, stat, unlink } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { messageOf, RingraftError } from '../../../base/index.js';
import { type Chunks, decompress } from './input.js';

export type InputPasses = {
  readonly first: Chunks;
  /** Must be read after `first` has ended. */
  readonly second: Chunks;
  close(): Promise<void>;
};

/** `chunks` is the decompressed content of `path`. A regular file is opened again; a pipe is spooled. */
export async function readTwice(chunks: Chunks, path: string | undefined): Promise<InputPasses> {
  const stats = path === undefined ? undefined : await stat(path).catch(() => undefined);
  if (path === undefined || stats?.isFile() !== true) return new Spool(chunks);
  const file = createReadStream(path, { start: 0 });
  return { first: (await decompress(file)).stream, second: chunks, close: async () => void file.destroy() };
}

const maxMemoryBytes = 32 * 1024 * 1024;

/** Keeps the beginning of a stream in memory, and the rest in a temporary file. */
export class Spool implements InputPasses {
  readonly first: Chunks;
  readonly second: Chunks = this.replay();
  private readonly memoryChunks: Buffer[] = [];
  private bytes = 0;
  private file: FileHandle | undefined;

  constructor(
    chunks: Chunks,
    private readonly memoryBytes = maxMemoryBytes,
    private readonly directory = tmpdir(),
  ) {
    this.first = this.record(chunks);
  }

  async close(): Promise<void> {
    await this.file?.close();
  }

  private async *record(chunks: Chunks): AsyncGenerator<Buffer> {
    for await (const chunk of chunks) {
      this.bytes += chunk.length;
      if (this.bytes <= this.memoryBytes) this.memoryChunks.push(chunk);
      else await this.append(chunk);
      yield chunk;
    }
  }

  private async *replay(): AsyncGenerator<Buffer> {
    yield* this.memoryChunks;
    if (this.file !== undefined) yield* this.file.createReadStream({ start: 0 });
  }

  private async append(chunk: Buffer): Promise<void> {
    try {
      if (this.file === undefined) {
        const path = join(this.directory, `kvctl-import-${randomUUID()}`);
        this.file = await open(path, 'wx+', 0o600);
        // An unlinked file disappears however the process ends.
        await unlink(path);
      }
      await this.file.appendFile(chunk);
    } catch (cause) {
      const message = `cannot buffer the piped input in ${this.directory}: ${messageOf(cause)}`;
      throw new RingraftError('BAD_REQUEST', `${message}. Set TMPDIR to another directory, or import from a file`, {
        cause,
      });
    }
  }
}
