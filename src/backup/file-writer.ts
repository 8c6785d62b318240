/** Gathers lines into files of a backup: each is whole by itself, packed with gzip, and known by its checksum. */
import { createHash } from 'node:crypto';
import { promisify } from 'node:util';
import { gzip } from 'node:zlib';
import type { Storage } from '../storage/index.js';
import { type BackupFile, fileOf, type Holds } from './manifest.js';

const packed = promisify(gzip);
/** Of lines, before they are packed. */
const fileBytes = 8 * 1024 * 1024;
const bucketPattern = /^\{"bucket":(\d+)/gm;

export const sha256Of = (bytes: Buffer): string => createHash('sha256').update(bytes).digest('hex');

export class FileWriter {
  private pieces: Buffer[] = [];
  private bytes = 0;
  private records = 0;

  constructor(
    private readonly files: Storage,
    private readonly id: string,
    private readonly holds: Holds,
    /** Of a file that nobody else writes. */
    private readonly nextName: () => string,
  ) {}

  /** Gives the file that is full with this. */
  async add(lines: Buffer, records: number): Promise<BackupFile | undefined> {
    if (records > 0) this.pieces.push(lines);
    this.bytes += lines.length;
    this.records += records;
    return this.bytes >= fileBytes ? this.finish() : undefined;
  }

  /** Gives the file with the rest; undefined: there is none. */
  async finish(): Promise<BackupFile | undefined> {
    if (this.records === 0) return undefined;
    const lines = Buffer.concat(this.pieces);
    const { records } = this;
    this.pieces = [];
    this.bytes = 0;
    this.records = 0;
    const buckets = new Set<number>();
    for (const [, id] of lines.toString('latin1').matchAll(bucketPattern)) buckets.add(Number(id));
    const bytes = await packed(lines, { level: 4 });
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
