/**
 * Key-value separation, after WiscKey (Lu et al., FAST 2016): an engine wrapper that keeps large values outside the LSM
 * tree. A value is appended to a value file and the tree stores a pointer, so compactions move only 17 bytes for it.
 * Callers see ordinary values, and the whole engine contract holds.
 */
import { isDiskFullError, isFileLimitError, messageOf } from '../../base/index.js';
import type { DeletionSampler, Engine, EngineBatch, SeparatedValues } from '../engine/index.js';
import { ValueFileAppender } from './appender.js';
import { BlockPool } from './chunk.js';
import { ValueFileTable } from './file-table.js';
import { decodeFileRecord, fileOfRecordKey, fileRecordKey, fileRecordRange, valueFileName } from './format.js';
import { type MoverDeps, ValueMover } from './mover.js';
import { OpenFiles } from './open-files.js';
import type { ValueFileDeps } from './options.js';
import { ValueFileReclaimer } from './reclaimer.js';
import { SeparationThreshold } from './threshold.js';
import { getManyFromTree, readTreePages } from './tree-reads.js';
import { TreeWriteQueue } from './tree-write-queue.js';
import { ValueBatch, type ValueBatchContents } from './value-batch.js';
import { ValuePointerResolver } from './value-reads.js';

/** An instance can be opened only once. */
export class ValueSeparatingEngine implements Engine {
  readonly name: string;
  readonly deletionSampler?: DeletionSampler;
  readonly recover?: (maxMs: number) => Promise<boolean>;
  readonly separatedValues: SeparatedValues;
  private readonly deps: MoverDeps;
  private readonly pointerResolver: ValuePointerResolver;
  private readonly reclaimer: ValueFileReclaimer;
  private readonly separationThreshold: SeparationThreshold;

  constructor(options: ValueFileDeps) {
    const { tree, disk, directory, clock, logger, limits } = options;
    this.name = tree.name;
    if (tree.deletionSampler !== undefined) this.deletionSampler = tree.deletionSampler;
    if (tree.recover !== undefined) this.recover = tree.recover;
    const files = new OpenFiles(disk, directory, options.maxDescriptors);
    const fileTable = new ValueFileTable(files, logger);
    const [userAppender, gcAppender] = [
      new ValueFileAppender(fileTable, files, limits),
      new ValueFileAppender(fileTable, files, limits),
    ];
    const pool = new BlockPool(limits.sliceBytes);
    this.deps = { ...options, files, fileTable, userAppender, gcAppender, pool, writeQueue: new TreeWriteQueue(clock) };
    this.pointerResolver = new ValuePointerResolver(options, fileTable, files);
    const mover = new ValueMover(this.deps);
    this.reclaimer = new ValueFileReclaimer(this.deps, mover);
    this.separationThreshold = new SeparationThreshold(tree, limits, () => this.reclaimer.hasTooMuchGarbage);
    this.separatedValues = {
      findDamagedFiles: () => this.findDamagedFiles(),
      getManyFromTreeOnly: (keys, callback) => tree.getMany(keys, callback),
      startReclaiming: () => this.reclaimer.start(),
      liveBytesIn: (gte, lt) => fileTable.liveBytesIn(gte, lt),
      hasFiles: () => fileTable.files.size > 0,
      largestFileBytes: () => fileTable.largestBytes,
      hasRunOutOfSpace: () => isDiskFullError(this.deps.writeQueue.failure),
      metrics: () => ({
        files: fileTable.files.size,
        bytes: fileTable.bytesOnDisk,
        liveBytes: fileTable.liveBytes,
        writtenBytes: fileTable.appendedBytes,
        movedBytes: mover.movedBytes,
      }),
    };
  }

  /** Does not read from the tree, which may be damaged. */
  async open(): Promise<void> {
    const { tree, files, fileTable } = this.deps;
    await tree.open();
    try {
      for (const fileNumber of await files.list())
        fileTable.add({ number: fileNumber, bytes: await files.sizeBytes(fileNumber) });
    } catch (error) {
      await this.close().catch(() => {});
      throw error;
    }
  }

  /**
   * A file without a record is not a problem. The tree has dropped it or never referred to it, and the reclaimer will
   * find that out.
   */
  private async findDamagedFiles(): Promise<readonly string[]> {
    const { tree, fileTable } = this.deps;
    const problems: string[] = [];
    // Each record is looked up, because an iterator may silently skip a damaged block.
    for (const fileNumber of new Set([...fileTable.files.keys(), ...(await this.recordedFiles())])) {
      const name = valueFileName(fileNumber);
      const [record] = await getManyFromTree(tree, [fileRecordKey(fileNumber)]).catch((error: unknown) => {
        if (isFileLimitError(error)) throw error;
        problems.push(`the record of ${name} is invalid: ${messageOf(error)}`);
        return [];
      });
      const { bytes } = decodeFileRecord(record) ?? {};
      if (bytes === undefined) continue;
      const file = fileTable.files.get(fileNumber);
      if (file === undefined) problems.push(`${name} is missing`);
      else if (file.bytes < bytes) problems.push(`${name} has ${file.bytes} bytes instead of ${bytes}`);
      // No pointer refers to anything beyond the recorded size, where a write may be torn.
      fileTable.resize(file ?? fileTable.add({ number: fileNumber, bytes }), bytes);
    }
    return problems;
  }

  /** The numbers of the files that have a record, as far as the tree is readable. */
  private async recordedFiles(): Promise<readonly number[]> {
    const fileNumbers: number[] = [];
    try {
      for await (const pairs of readTreePages(this.deps.tree, { ...fileRecordRange, keysOnly: true })) {
        for (const [key] of pairs) fileNumbers.push(fileOfRecordKey(key) ?? 0);
      }
    } catch {
      // A missing file is still detected when one of its values is read.
    }
    return fileNumbers;
  }

  async close(): Promise<void> {
    const { tree, files, fileTable, writeQueue, userAppender, gcAppender } = this.deps;
    await this.reclaimer.stop();
    // Waits for queued writes. A failure was already reported to its writer.
    await writeQueue.enqueueAsync(() => Promise.resolve()).catch(() => {});
    await Promise.all([userAppender.closeFile(), gcAppender.closeFile()]);
    try {
      await tree.close();
    } finally {
      await this.pointerResolver.untilIdle();
      await fileTable.close();
      await files.closeAll();
    }
  }

  batch(): EngineBatch {
    return new ValueBatch(this.deps, this.deps.pool, this.separationThreshold, this.submit);
  }

  private readonly submit = (
    contents: ValueBatchContents,
    sync: boolean,
    callback: (error: Error | undefined) => void,
  ): void => {
    const { writeQueue, userAppender } = this.deps;
    const { treeBatch, chunk, mayMakeGarbage } = contents;
    const separatedBytes = chunk?.values.reduce((sum, { bytes }) => sum + bytes, 0) ?? 0;
    writeQueue.enqueue(
      (done) => {
        if (chunk === undefined) treeBatch.write(sync, done);
        else userAppender.append(chunk, treeBatch).then(() => treeBatch.write(sync, done), done);
      },
      (error) => {
        if (error === undefined && mayMakeGarbage) this.reclaimer.markChanged();
        if (error === undefined && separatedBytes > 0)
          this.reclaimer.throttleWriter(separatedBytes, () => callback(undefined));
        else callback(error);
      },
    );
  };

  getMany: Engine['getMany'] = (keys, callback, skipLarge) => this.pointerResolver.getMany(keys, callback, skipLarge);
  iterate: Engine['iterate'] = (range) => this.pointerResolver.iterate(range);
  memoryUse = () => this.deps.tree.memoryUse?.();
  compactionDebt = () => this.deps.tree.compactionDebt?.();
  tables: Engine['tables'] = () => this.deps.tree.tables();
  compactRange: Engine['compactRange'] = (gte, lt) => this.deps.tree.compactRange(gte, lt);
  approximateBytes: Engine['approximateBytes'] = (gte, lt) => this.deps.tree.approximateBytes(gte, lt);
}
