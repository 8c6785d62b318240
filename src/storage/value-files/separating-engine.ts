/**
 * An engine that keeps large values beside its tree, after WiscKey (Lu et al., FAST 2016). A value is written to the end of a file, and
 * the tree holds where it is: compactions move 17 bytes of it. Those who use the engine see values as ever, and its whole contract holds.
 */
import { messageOf } from '../../base/index.js';
import { type Deletions, type Engine, type EngineBatch, isWantOfRoom, type ValuesApart } from '../engine/index.js';
import { Appender } from './appender.js';
import { BlockPool } from './chunk.js';
import { FileTable } from './file-table.js';
import { decodeFileRecord, fileOfRecordKey, nameOfFile, recordKey, recordRange } from './format.js';
import { Mover, type MoverParts } from './mover.js';
import { OpenFiles } from './open-files.js';
import type { ValueFileParts } from './options.js';
import { Reclaimer } from './reclaimer.js';
import { lookUp, pagesIn } from './tree-reads.js';
import { type Gathered, ValueBatch } from './value-batch.js';
import { ValueReads } from './value-reads.js';
import { WriteLine } from './write-line.js';

/** It is opened once. */
export class SeparatingEngine implements Engine {
  readonly name: string;
  readonly deletions?: Deletions;
  readonly recover?: (maxMs: number) => Promise<boolean>;
  readonly apart: ValuesApart;
  private readonly parts: MoverParts;
  private readonly reads: ValueReads;
  private readonly reclaimer: Reclaimer;

  constructor(given: ValueFileParts) {
    const { tree, disk, directory, clock, logger, limits } = given;
    this.name = tree.name;
    if (tree.deletions !== undefined) this.deletions = tree.deletions;
    if (tree.recover !== undefined) this.recover = tree.recover;
    const files = new OpenFiles(disk, directory);
    const table = new FileTable(files, logger);
    const [fresh, lasting] = [new Appender(table, files, limits), new Appender(table, files, limits)];
    const pool = new BlockPool(limits.sliceBytes);
    this.parts = { ...given, files, table, fresh, lasting, pool, line: new WriteLine(clock) };
    this.reads = new ValueReads(given, table, files);
    const mover = new Mover(this.parts);
    this.reclaimer = new Reclaimer(this.parts, mover);
    this.apart = {
      check: () => this.check(),
      probe: (keys, callback) => tree.getMany(keys, callback),
      startReclaiming: () => this.reclaimer.start(),
      liveBytesIn: (gte, lt) => table.liveBytesIn(gte, lt),
      hasFiles: () => table.files.size > 0,
      largestFileBytes: () => table.largestBytes,
      hasRunOutOfSpace: () => isWantOfRoom(this.parts.line.failure),
      figures: () => ({
        files: table.files.size,
        bytes: table.bytesOnDisk,
        liveBytes: table.liveBytes,
        writtenBytes: table.appendedBytes,
        movedBytes: mover.movedBytes,
      }),
    };
  }

  /** Reads nothing of the tree, which may be damaged. */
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

  /** A file without a record is as any other: the tree has let go of it, or never heard of it, and the reclaimer finds that out. */
  private async check(): Promise<readonly string[]> {
    const { tree, table } = this.parts;
    const problems: string[] = [];
    // An iterator may pass over a block that is damaged, and a look-up does not.
    for (const number of new Set([...table.files.keys(), ...(await this.recordedFiles())])) {
      const name = nameOfFile(number);
      const [record] = await lookUp(tree, [recordKey(number)]).catch((error: unknown) => {
        problems.push(`the record of ${name} does not read: ${messageOf(error)}`);
        return [];
      });
      const { bytes } = decodeFileRecord(record) ?? {};
      if (bytes === undefined) continue;
      const file = table.files.get(number);
      if (file === undefined) problems.push(`${name} is missing`);
      else if (file.bytes < bytes) problems.push(`${name} has ${file.bytes} bytes instead of ${bytes}`);
      // Nothing points behind that, where a write may be torn.
      table.resize(file ?? table.add({ number, bytes }), bytes);
    }
    return problems;
  }

  /** As far as the tree reads. */
  private async recordedFiles(): Promise<readonly number[]> {
    const numbers: number[] = [];
    try {
      for await (const pairs of pagesIn(this.parts.tree, { ...recordRange, keysOnly: true })) {
        for (const [key] of pairs) numbers.push(fileOfRecordKey(key) ?? 0);
      }
    } catch {
      // Whoever reads a value of a missing file finds it missing.
    }
    return numbers;
  }

  async close(): Promise<void> {
    const { tree, files, table, line, fresh, lasting } = this.parts;
    await this.reclaimer.stop();
    // Who wrote what failed has been told.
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
    return new ValueBatch(this.parts, this.parts.pool, this.submit);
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
  tables: Engine['tables'] = () => this.parts.tree.tables();
  compactRange: Engine['compactRange'] = (gte, lt) => this.parts.tree.compactRange(gte, lt);
  approximateBytes: Engine['approximateBytes'] = (gte, lt) => this.parts.tree.approximateBytes(gte, lt);
}
