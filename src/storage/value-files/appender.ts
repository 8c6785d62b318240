/**
 * Appends chunks to a value file, and starts a new file when it is full. Calls must not overlap.
 *
 * Invariants:
 * 1. Values are durable before a pointer to them is put into a batch.
 * 2. A file is written by only one incarnation of the process, and never after a write to it has failed. So only its
 *    tail can be torn, and no pointer refers to that.
 */
import type { EngineBatch } from '../engine/index.js';
import type { DiskFile } from '../wal/index.js';
import type { Chunk } from './chunk.js';
import type { FileTable, KnownFile } from './file-table.js';
import {
  chunkHeadBytes,
  encodeChunkHead,
  encodeFileRecord,
  encodePointer,
  entryHeadBytes,
  recordKey,
  type Sample,
} from './format.js';
import type { OpenFiles } from './open-files.js';
import type { ValueLimits } from './options.js';

const filesWanted = 32;
/** This many samples estimate the live share of one file to within 6 %, and of 32 files to within 1 %. */
const samplesPerFile = 64;

type Current = {
  readonly file: KnownFile;
  readonly handle: DiskFile;
  readonly maxBytes: number;
  readonly samples: Sample[];
  /** The file is divided into `samplesPerFile` equal ranges. This is the number of ranges that have been sampled. */
  sampledRanges: number;
};

/**
 * Picks a pseudo-random offset in the next range, so that periodic writes cannot bias the samples. The first value is
 * always sampled.
 */
function nextSampleOffset({ file, maxBytes, sampledRanges }: Current): number {
  const within = sampledRanges === 0 ? 0 : (Math.imul(sampledRanges + 97 * file.number, 0x9e3779b1) >>> 0) / 2 ** 32;
  return ((sampledRanges + within) * maxBytes) / samplesPerFile;
}

export class Appender {
  private current: Current | undefined;
  private creating: KnownFile | undefined;

  constructor(
    private readonly table: FileTable,
    private readonly disk: OpenFiles,
    private readonly limits: ValueLimits,
  ) {}

  isWriting(file: KnownFile): boolean {
    return this.current?.file === file || this.creating === file;
  }

  /** Writes the values, and puts their pointers and the file's record into the batch. */
  async append(chunk: Chunk, batch: EngineBatch): Promise<void> {
    const current = this.current ?? (await this.begin());
    const { file, samples } = current;
    const head = encodeChunkHead(chunk.values);
    try {
      await this.write(current.handle, [head, ...chunk.pieces], file.bytes);
    } catch (error) {
      // A partial write would keep its space for as long as the file exists.
      await current.handle.truncate(file.bytes).catch(() => {});
      await this.end();
      throw error;
    } finally {
      chunk.release();
    }
    let offset = file.bytes + head.length;
    // For sampling, each directory entry counts with its own value. Otherwise the first value would represent the whole directory,
    // which for small values is a tenth of the file.
    let sampledBytes = file.bytes + chunkHeadBytes;
    for (const { key, bytes, isCompressed, seal, isReplaced } of chunk.values) {
      if (!isReplaced) batch.put(key, encodePointer({ isCompressed, file: file.number, offset, bytes, seal }));
      sampledBytes += entryHeadBytes + key.length + bytes;
      let weight = 0;
      for (; nextSampleOffset(current) < sampledBytes; current.sampledRanges++) weight++;
      if (weight > 0) samples.push({ key: ownCopy(key), offset, weight });
      offset += bytes;
    }
    this.table.resize(file, offset);
    batch.put(recordKey(file.number), encodeFileRecord({ bytes: file.bytes, samples }));
    if (file.bytes >= current.maxBytes) await this.end();
  }

  private write(handle: DiskFile, pieces: readonly Buffer[], offset: number): Promise<void> {
    return new Promise((resolve, reject) =>
      handle.writeDurably(pieces, offset, (error) => (error === undefined ? resolve() : reject(error))),
    );
  }

  private async begin(): Promise<Current> {
    const { table } = this;
    const { minFileBytes, maxFileBytes } = this.limits;
    const maxBytes = Math.min(maxFileBytes, Math.max(minFileBytes, table.bytes / filesWanted));
    const file = table.add();
    this.creating = file;
    const handle = await this.disk.create(file.number).finally(() => {
      this.creating = undefined;
    });
    this.current = { file, handle, maxBytes, samples: [], sampledRanges: 0 };
    return this.current;
  }

  /** Closes the current file. The next append starts a new one. */
  async end(): Promise<void> {
    const { current } = this;
    this.current = undefined;
    // A failure to close is harmless, because all writes are already durable.
    await current?.handle.close().catch(() => {});
  }
}

/** Copies a key out of Node's buffer pool, because a small pooled buffer keeps its whole slab alive. */
function ownCopy(key: Buffer): Buffer {
  const copy = Buffer.allocUnsafeSlow(key.length);
  key.copy(copy);
  return copy;
}
