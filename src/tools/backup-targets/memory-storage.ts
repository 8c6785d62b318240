/** In-memory storage, for files that are assembled before they are written elsewhere. */
import { RingraftError } from '../../base/index.js';
import type { FileSizes, Storage } from './storage.js';

export class MemoryStorage implements Storage {
  readonly displayPath = 'memory';
  private readonly files = new Map<string, Buffer>();
  private totalBytes = 0;

  constructor(private readonly maxBytes: number) {}

  /** Rejects with TOO_LARGE if the files together exceed `maxBytes`. */
  async put(name: string, content: Buffer): Promise<void> {
    this.totalBytes += content.length - (this.files.get(name)?.length ?? 0);
    if (this.totalBytes > this.maxBytes)
      throw new RingraftError('TOO_LARGE', `the files exceed the limit of ${this.maxBytes} bytes`);
    this.files.set(name, content);
  }

  async get(name: string): Promise<Buffer | undefined> {
    return this.files.get(name);
  }

  async list(prefix: string): Promise<readonly string[]> {
    return [...this.files.keys()].filter((name) => name.startsWith(prefix)).sort();
  }

  async sizes(prefix: string): Promise<FileSizes> {
    return new Map((await this.list(prefix)).map((name) => [name, this.files.get(name)?.length]));
  }

  async delete(name: string): Promise<void> {
    this.totalBytes -= this.files.get(name)?.length ?? 0;
    this.files.delete(name);
  }
}
