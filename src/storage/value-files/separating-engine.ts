/**
 * Key-value separation, after WiscKey (Lu et al., FAST 2016): an engine wrapper that keeps large values outside the LSM
 * tree. A value is appended to a value file and the tree stores a pointer, so compactions move only 17 bytes for it.
 * Callers see ordinary values, and the whole engine contract holds.
 */
import { isDiskFullError, messageOf } from '../../base/index.js';
import type { Deletions, Engine, EngineBatch, SeparatedValues } from '../engine/index.js';
import { Appender } from './appender.js';
import { BlockPool } from './chunk.js';
import { FileTable } from './file-table.js';
import { decodeFileRecord, fileOfRecordKey, nameOfFile, recordKey, recordRange } from './format.js';
import { Mover, type MoverParts } from './mover.js';
import { OpenFiles } from './open-files.js';
import type { ValueFileParts } from './options.js';
import { Reclaimer } from './reclaimer.js';
import { Threshold } from './threshold.js';
import { lookUp, pagesIn } from './tree-reads.js';
import { TreeWriteQueue } from './tree-write-queue.js';
import { type Gathered, ValueBatch } from './value-batch.js';
import { ValueReads } from './value-reads.js';

/** An instance can be opened only once. */
export class SeparatingEngine implements Engine {
  readonly name: string;
  readonly deletions?: Deletions;
  readonly recover?: (maxMs: number) => Promise<boolean>;
  readonly apart: SeparatedValues;
  private readonly parts: MoverParts;
  private readonly reads: ValueReads;
  private readonly reclaimer: Reclaimer;
  private readonly threshold: Threshold;

  constructor(given: ValueFileParts) {
    const { tree, disk, directory, clock, logger, limits } = given;
    this.name = tree.name;
    if (tree.deletions !== undefined) this.deletions = tree.deletions;
    if (tree.recover !== undefined) this.recover = tree.recover;
    const files = new OpenFiles(disk, directory, given.maxDescriptors);
    const table = new FileTable(files, logger);
    const [fresh, lasting] = [new Appender(table, files, limits), new Appender(table, files, limits)];
    const pool = new BlockPool(limits.sliceBytes);
    this.parts = { ...given, files, table, fresh, lasting, pool, line: new TreeWriteQueue(clock) };
    this.reads = new ValueReads(given, table, files);
    const mover = new Mover(this.parts);
    this.reclaimer = new Reclaimer(this.parts, mover);
    this.threshold = new Threshold(tree, limits, () => this.reclaimer.hasTooMuchGarbage);
    this.apart = {
      check: () => this.check(),
      probe: (keys, callback) => tree.getMany(keys, callback),
      startReclaiming: () => this.reclaimer.start(),
      liveBytesIn: (gte, lt) => table.liveBytesIn(gte, lt),
      hasFiles: () => table.files.size > 0,
      largestFileBytes: () => table.largestBytes,
      hasRunOutOfSpace: () => isDiskFullError(this.parts.line.failure),
      figures: () => ({
        files: table.files.size,
        bytes: table.bytesOnDisk,
        liveBytes: table.liveBytes,
        writtenBytes: table.appendedBytes,
        movedBytes: mover.movedBytes,
      }),
    };
  }

  /** Does not read from the tree, which may be damaged. */
  async open(): Promise<void> {
    const { tree, files, table } = this.parts;
    await tree.open();
    try {
      for (const number of await files.list()) table.add({ number, bytes: await files.sizeBytes(number) });
    } catch (error) {
      await this.close().catch(() => {});
      throw error;
    }
  }

  /**
   * A file without a record is not a problem. The tree has dropped it or never referred to it, and the reclaimer will
   * find that out.
   */
  private async check(): Promise<readonly string[]> {
    const { tree, table } = this.parts;
    const problems: string[] = [];
    // Each record is looked up, because an iterator may silently skip a damaged block.
    for (const number of new Set([...table.files.keys(), ...(await this.recordedFiles())])) {
      const name = nameOfFile(number);
      const [record] = await lookUp(tree, [recordKey(number)]).catch((error: unknown) => {
        problems.push(`the record of ${name} is invalid: ${messageOf(error)}`);
        return [];
      });
      const { bytes } = decodeFileRecord(record) ?? {};
      if (bytes === undefined) continue;
      const file = table.files.get(number);
      if (file === undefined) problems.push(`${name} is missing`);
      else if (file.bytes < bytes) problems.push(`${name} has ${file.bytes} bytes instead of ${bytes}`);
      // No pointer refers to anything beyond the recorded size, where a write may be torn.
      table.resize(file ?? table.add({ number, bytes }), bytes);
    }
    return problems;
  }

  /** The numbers of the files that have a record, as far as the tree is readable. */
  private async recordedFiles(): Promise<readonly number[]> {
    const numbers: number[] = [];
    try {
      for await (const pairs of pagesIn(this.parts.tree, { ...recordRange, keysOnly: true })) {
        for (const [key] of pairs) numbers.push(fileOfRecordKey(key) ?? 0);
      }
    } catch {
      // A missing file is still detected when one of its values is read.
    }
    return numbers;
  }

  async close(): Promise<void> {
    const { tree, files, table, line, fresh, lasting } = this.parts;
    await this.reclaimer.stop();
    // Waits for queued writes. A failure was already reported to its writer.
    await line.take(() => Promise.resolve()).catch(() => {});
    await Promise.all([fresh.end(), lasting.end()]);
    try {
      await tree.close();
    } finally {
      await this.reads.untilEnded();
      await table.close();
      await files.closeAll();
    }
  }

  batch(): EngineBatch {
    return new ValueBatch(this.parts, this.parts.pool, this.threshold, this.submit);
  }

  private readonly submit = (gathered: Gathered, sync: boolean, callback: (error: Error | undefined) => void): void => {
    const { line, fresh } = this.parts;
    const { inTree, chunk, mayMakeGarbage } = gathered;
    const bytesApart = chunk?.values.reduce((sum, { bytes }) => sum + bytes, 0) ?? 0;
    line.join(
      (done) => {
        if (chunk === undefined) inTree.write(sync, done);
        else fresh.append(chunk, inTree).then(() => inTree.write(sync, done), done);
      },
      (error) => {
        if (error === undefined && mayMakeGarbage) this.reclaimer.noteChange();
        if (error === undefined && bytesApart > 0) this.reclaimer.pace(bytesApart, () => callback(undefined));
        else callback(error);
      },
    );
  };

  getMany: Engine['getMany'] = (keys, callback, skipping) => this.reads.getMany(keys, callback, skipping);
  iterate: Engine['iterate'] = (range) => this.reads.iterate(range);
  memoryUse = () => this.parts.tree.memoryUse?.();
  tables: Engine['tables'] = () => this.parts.tree.tables();
  compactRange: Engine['compactRange'] = (gte, lt) => this.parts.tree.compactRange(gte, lt);
  approximateBytes: Engine['approximateBytes'] = (gte, lt) => this.parts.tree.approximateBytes(gte, lt);
}
