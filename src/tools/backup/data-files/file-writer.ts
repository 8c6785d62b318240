/** Writes lines into the data files of a backup. Each file is self-contained, gzipped, and listed with its checksum. */
import { createHash } from 'node:crypto';
import type { Storage } from '../../backup-targets/index.js';
import { type BackupFile, type FileContentKind, filePathOf } from '../manifest.js';
import { gzip } from './gzip.js';

/** The uncompressed size at which a file is closed. */
const maxFileBytes = 8 * 1024 * 1024;

export const sha256Of = (bytes: Buffer): string => createHash('sha256').update(bytes).digest('hex');

class PendingFile {
  private readonly writer = gzip.begin();
  readonly buckets = new Set<number>();
  lineBytes = 0;
  records = 0;

  constructor(readonly firstShard: number | undefined) {}

  add(lines: Buffer, records: number): Promise<void> {
    this.recordBuckets(lines.toString('latin1'));
    this.lineBytes += lines.length;
    this.records += records;
    return this.writer.write(lines);
  }

  /** Lines of one bucket come in long runs, which a search for the next other bucket skips. */
  private recordBuckets(text: string): void {
    let pattern = /(?:^|\n)\{"bucket":(\d+)/g;
    for (let match = pattern.exec(text); match !== null; match = pattern.exec(text)) {
      const { lastIndex } = pattern;
      this.buckets.add(Number(match[1]));
      pattern = new RegExp(`\\n\\{"bucket":(?!${match[1]},)(\\d+)`, 'g');
      pattern.lastIndex = lastIndex;
    }
  }

  end(): Promise<Buffer> {
    return this.writer.end();
  }
}

export class FileWriter {
  private pendingFile: PendingFile | undefined;

  constructor(
    private readonly storage: Storage,
    private readonly id: string,
    private readonly contentKind: FileContentKind,
    /** Returns a file name that no other writer uses. */
    private readonly nextFileName: () => string,
  ) {}

  /** Appends lines. If they fill the current file, stores that file and returns its manifest entry. */
  async add(lines: Buffer, records: number, shardId?: number): Promise<BackupFile | undefined> {
    if (records === 0) return undefined;
    this.pendingFile ??= new PendingFile(shardId);
    await this.pendingFile.add(lines, records);
    return this.pendingFile.lineBytes >= maxFileBytes ? this.finish() : undefined;
  }

  /** Stores the current file and returns its manifest entry, or undefined if no lines are pending. */
  async finish(): Promise<BackupFile | undefined> {
    const { pendingFile } = this;
    if (pendingFile === undefined) return undefined;
    this.pendingFile = undefined;
    const { records, buckets, firstShard } = pendingFile;
    const bytes = await pendingFile.end();
    const name = this.nextFileName();
    await this.storage.put(filePathOf(this.id, name), bytes);
    return {
      name,
      holds: this.contentKind,
      records,
      bytes: bytes.length,
      sha256: sha256Of(bytes),
      buckets: [...buckets].sort((a, b) => a - b),
      ...(firstShard === undefined ? {} : { firstShard }),
    };
  }
}
