/** Gathers lines into files of a backup: each is whole by itself, packed with gzip, and known by its checksum. */
import { createHash } from 'node:crypto';
import { buffer } from 'node:stream/consumers';
import { createGzip } from 'node:zlib';
import type { Storage } from '../storage/index.js';
import { type BackupFile, fileOf, type Holds } from './manifest.js';

/** Of lines, before they are packed. */
const fileBytes = 8 * 1024 * 1024;
const bucketPattern = /^\{"bucket":(\d+)/gm;

export const sha256Of = (bytes: Buffer): string => createHash('sha256').update(bytes).digest('hex');

/** Packed as its lines come: to pack a whole file at once takes a core from nodes on the same machine for too long. */
class BegunFile {
  private readonly gzip = createGzip({ level: 4 });
  private readonly packed = buffer(this.gzip);
  readonly buckets = new Set<number>();
  lineBytes = 0;
  records = 0;

  add(lines: Buffer, records: number): Promise<void> {
    for (const [, id] of lines.toString('latin1').matchAll(bucketPattern)) this.buckets.add(Number(id));
    this.lineBytes += lines.length;
    this.records += records;
    return new Promise((resolve, reject) => this.gzip.write(lines, (error) => (error ? reject(error) : resolve())));
  }

  end(): Promise<Buffer> {
    this.gzip.end();
    return this.packed;
  }
}

export class FileWriter {
  private begun: BegunFile | undefined;

  constructor(
    private readonly files: Storage,
    private readonly id: string,
    private readonly holds: Holds,
    /** Of a file that nobody else writes. */
    private readonly nextName: () => string,
  ) {}

  /** Gives the file that is full with this. */
  async add(lines: Buffer, records: number): Promise<BackupFile | undefined> {
    if (records === 0) return undefined;
    this.begun ??= new BegunFile();
    await this.begun.add(lines, records);
    return this.begun.lineBytes >= fileBytes ? this.finish() : undefined;
  }

  /** Gives the file with the rest; undefined: there is none. */
  async finish(): Promise<BackupFile | undefined> {
    const { begun } = this;
    if (begun === undefined) return undefined;
    this.begun = undefined;
    const { records, buckets } = begun;
    const bytes = await begun.end();
    const name = this.nextName();
    await this.files.put(fileOf(this.id, name), bytes);
    return {
      name,
      holds: this.holds,
      records,
      bytes: bytes.length,
      sha256: sha256Of(bytes),
      buckets: [...buckets].sort((a, b) => a - b),
    };
  }
}
