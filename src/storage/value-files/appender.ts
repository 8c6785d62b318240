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
import type { ValueChunk } from './chunk.js';
import type { ValueFileInfo, ValueFileTable } from './file-table.js';
import {
  chunkHeaderBytes,
  directoryEntryHeaderBytes,
  encodeChunkHeader,
  encodeFileRecord,
  encodePointer,
  fileRecordKey,
  type ValueSample,
} from './format.js';
import type { OpenFiles } from './open-files.js';
import type { ValueLimits } from './options.js';

const targetFileCount = 32;
/** This many samples estimate the live share of one file to within 6 %, and of 32 files to within 1 %. */
const samplesPerFile = 64;

type ActiveFile = {
  readonly file: ValueFileInfo;
  readonly handle: DiskFile;
  readonly maxBytes: number;
  readonly samples: ValueSample[];
  /** The file is divided into `samplesPerFile` equal ranges. This is the number of ranges that have been sampled. */
  sampledRangeCount: number;
};

/**
 * Picks a pseudo-random offset in the next range, so that periodic writes cannot bias the samples. The first value is
 * always sampled.
 */
function nextSampleOffset({ file, maxBytes, sampledRangeCount }: ActiveFile): number {
  const jitter =
    sampledRangeCount === 0 ? 0 : (Math.imul(sampledRangeCount + 97 * file.number, 0x9e3779b1) >>> 0) / 2 ** 32;
  return ((sampledRangeCount + jitter) * maxBytes) / samplesPerFile;
}

export class ValueFileAppender {
  private activeFile: ActiveFile | undefined;
  private fileBeingCreated: ValueFileInfo | undefined;

  constructor(
    private readonly fileTable: ValueFileTable,
    private readonly openFiles: OpenFiles,
    private readonly limits: ValueLimits,
  ) {}

  isWriting(file: ValueFileInfo): boolean {
    return this.activeFile?.file === file || this.fileBeingCreated === file;
  }

  /** Writes the values, and puts their pointers and the file's record into the batch. */
  async append(chunk: ValueChunk, batch: EngineBatch): Promise<void> {
    const activeFile = this.activeFile ?? (await this.openNewFile());
    const { file, samples } = activeFile;
    const header = encodeChunkHeader(chunk.values);
    try {
      await this.write(activeFile.handle, [header, ...chunk.buffers], file.bytes);
    } catch (error) {
      // A partial write would keep its space for as long as the file exists.
      await activeFile.handle.truncate(file.bytes).catch(() => {});
      await this.closeFile();
      throw error;
    } finally {
      chunk.release();
    }
    let offset = file.bytes + header.length;
    // For sampling, each directory entry counts with its own value. Otherwise the first value would represent the whole directory,
    // which for small values is a tenth of the file.
    let sampledBytes = file.bytes + chunkHeaderBytes;
    for (const { key, bytes, isCompressed, checksum, isReplaced } of chunk.values) {
      if (!isReplaced) batch.put(key, encodePointer({ isCompressed, file: file.number, offset, bytes, checksum }));
      sampledBytes += directoryEntryHeaderBytes + key.length + bytes;
      let weight = 0;
      for (; nextSampleOffset(activeFile) < sampledBytes; activeFile.sampledRangeCount++) weight++;
      if (weight > 0) samples.push({ key: unpooledCopy(key), offset, weight });
      offset += bytes;
    }
    this.fileTable.resize(file, offset);
    batch.put(fileRecordKey(file.number), encodeFileRecord({ bytes: file.bytes, samples }));
    if (file.bytes >= activeFile.maxBytes) await this.closeFile();
  }

  private write(handle: DiskFile, buffers: readonly Buffer[], offset: number): Promise<void> {
    return new Promise((resolve, reject) =>
      handle.writeDurably(buffers, offset, (error) => (error === undefined ? resolve() : reject(error))),
    );
  }

  private async openNewFile(): Promise<ActiveFile> {
    const { fileTable } = this;
    const { minFileBytes, maxFileBytes } = this.limits;
    const maxBytes = Math.min(maxFileBytes, Math.max(minFileBytes, fileTable.bytes / targetFileCount));
    const file = fileTable.add();
    this.fileBeingCreated = file;
    const handle = await this.openFiles.create(file.number).finally(() => {
      this.fileBeingCreated = undefined;
    });
    this.activeFile = { file, handle, maxBytes, samples: [], sampledRangeCount: 0 };
    return this.activeFile;
  }

  /** Closes the current file. The next append starts a new one. */
  async closeFile(): Promise<void> {
    const { activeFile } = this;
    this.activeFile = undefined;
    // A failure to close is harmless, because all writes are already durable.
    await activeFile?.handle.close().catch(() => {});
  }
}

/** Copies a key out of Node's buffer pool, because a small pooled buffer keeps its whole slab alive. */
function unpooledCopy(key: Buffer): Buffer {
  const copy = Buffer.allocUnsafeSlow(key.length);
  key.copy(copy);
  return copy;
}
