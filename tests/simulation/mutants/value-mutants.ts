/**
 * Mutants of value files, for `value-simulation.ts`. Each replaces a method of the product, and returns a function that
 * restores it.
 */

import type { EngineBatch } from '../../../src/storage/engine/index.js';
import { ValueFileAppender } from '../../../src/storage/value-files/appender.js';
import { ValueFileTable } from '../../../src/storage/value-files/file-table.js';
import { fileRecordKey } from '../../../src/storage/value-files/format.js';
import { type MoverDeps, ValueMover } from '../../../src/storage/value-files/mover.js';
import { ValueBatch } from '../../../src/storage/value-files/value-batch.js';
import { type Undo, undoable } from '../../support/patching.js';

/** A file is deleted before the batches that emptied it are durable. */
const spaceTakenTooEarly = (): Undo =>
  undoable([ValueMover], () => {
    const { garbageCollectFile } = ValueMover.prototype;
    ValueMover.prototype.garbageCollectFile = function (file, backOff) {
      const deps = this['deps'];
      const batch = (): EngineBatch => {
        const innerBatch = deps.tree.batch();
        const write = innerBatch.write.bind(innerBatch);
        return Object.assign(innerBatch, { write: (_: boolean, callback: () => void) => write(false, callback) });
      };
      return garbageCollectFile.call(new ValueMover({ ...deps, tree: { ...deps.tree, batch } }), file, backOff);
    };
  });

/** The tree gets the pointer before the value is durable. */
const pointerBeforeValue = (): Undo =>
  undoable([ValueFileAppender], () => {
    ValueFileAppender.prototype['write'] = (handle, chunks, offset) => {
      handle.writeDurably([Buffer.concat(chunks)], offset, () => {});
      return Promise.resolve();
    };
  });

const spaceTakenUnderReaders = (): Undo =>
  undoable([ValueFileTable], () => {
    ValueFileTable.prototype['readersOf'] = () => new Set();
  });

/** A file is deleted because none of its samples is live. */
const estimateTrusted = (): Undo =>
  undoable([ValueMover], () => {
    const { garbageCollectFile } = ValueMover.prototype;
    ValueMover.prototype.garbageCollectFile = async function (file, backOff) {
      const { tree, fileTable, userAppender, gcAppender } = this['deps'];
      if (file.bytes === 0 || file.liveBytes > 0 || userAppender.isWriting(file) || gcAppender.isWriting(file))
        return garbageCollectFile.call(this, file, backOff);
      const batch = tree.batch();
      batch.delete(fileRecordKey(file.number));
      await new Promise((resolve) => batch.write(true, resolve));
      fileTable.removeWhenUnread(file);
    };
  });

/** Garbage collection moves values concurrently with user batches, not between them. */
const moveUndoesWrite = (): Undo =>
  undoable([ValueMover], () => {
    const move = ValueMover.prototype['moveSlice'];
    ValueMover.prototype['moveSlice'] = function (...args) {
      const writeQueue: MoverDeps['writeQueue'] = Object.create(this['deps'].writeQueue);
      writeQueue.enqueueAsync = (write) => write();
      return move.apply(new ValueMover({ ...this['deps'], writeQueue }), args);
    };
  });

/** A pointer is put last in its batch, even if its key was written again. */
const pointerUndoesDelete = (): Undo =>
  undoable([ValueBatch], () => {
    ValueBatch.prototype['trackChange'] = function () {
      this['mayMakeGarbage'] = true;
      return true;
    };
  });

const spaceNeverTaken = (): Undo =>
  undoable([ValueFileTable], () => {
    ValueFileTable.prototype['remove'] = () => {};
  });

export const valueMutants = {
  'space-taken-too-early': spaceTakenTooEarly,
  'pointer-before-value': pointerBeforeValue,
  'space-taken-under-readers': spaceTakenUnderReaders,
  'estimate-trusted': estimateTrusted,
  'move-undoes-write': moveUndoesWrite,
  'pointer-undoes-delete': pointerUndoesDelete,
  'space-never-taken': spaceNeverTaken,
} as const;
