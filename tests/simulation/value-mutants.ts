/**
 * Mutants of value files, for `value-simulation.ts`. Each replaces a method of the product, and returns a function that
 * restores it.
 */
import type { EngineBatch } from '../../src/storage/engine/index.js';
import { Appender } from '../../src/storage/value-files/appender.js';
import { FileTable } from '../../src/storage/value-files/file-table.js';
import { recordKey } from '../../src/storage/value-files/format.js';
import { Mover, type MoverParts } from '../../src/storage/value-files/mover.js';
import { ValueBatch } from '../../src/storage/value-files/value-batch.js';
import { type Undo, undoable } from './patching.js';

/** A file is deleted before the batches that emptied it are durable. */
const spaceTakenTooEarly = (): Undo =>
  undoable([Mover], () => {
    const { empty } = Mover.prototype;
    Mover.prototype.empty = function (file, rest) {
      const parts = this['parts'];
      const batch = (): EngineBatch => {
        const inner = parts.tree.batch();
        const write = inner.write.bind(inner);
        return Object.assign(inner, { write: (_: boolean, callback: () => void) => write(false, callback) });
      };
      return empty.call(new Mover({ ...parts, tree: { ...parts.tree, batch } }), file, rest);
    };
  });

/** The tree gets the pointer before the value is durable. */
const pointerBeforeValue = (): Undo =>
  undoable([Appender], () => {
    Appender.prototype['write'] = (handle, pieces, offset) => {
      handle.writeDurably([Buffer.concat(pieces)], offset, () => {});
      return Promise.resolve();
    };
  });

const spaceTakenUnderReaders = (): Undo =>
  undoable([FileTable], () => {
    FileTable.prototype['readersOf'] = () => new Set();
  });

/** A file is deleted because none of its samples is live. */
const estimateTrusted = (): Undo =>
  undoable([Mover], () => {
    const { empty } = Mover.prototype;
    Mover.prototype.empty = async function (file, rest) {
      const { tree, table, fresh, lasting } = this['parts'];
      if (file.bytes === 0 || file.liveBytes > 0 || fresh.isWriting(file) || lasting.isWriting(file))
        return empty.call(this, file, rest);
      const batch = tree.batch();
      batch.delete(recordKey(file.number));
      await new Promise((resolve) => batch.write(true, resolve));
      table.release(file);
    };
  });

/** Garbage collection moves values concurrently with user batches, not between them. */
const moveUndoesWrite = (): Undo =>
  undoable([Mover], () => {
    const move = Mover.prototype['move'];
    Mover.prototype['move'] = function (...rest) {
      const line: MoverParts['line'] = Object.create(this['parts'].line);
      line.take = (write) => write();
      return move.apply(new Mover({ ...this['parts'], line }), rest);
    };
  });

/** A pointer is put last in its batch, even if its key was written again. */
const pointerUndoesDelete = (): Undo =>
  undoable([ValueBatch], () => {
    ValueBatch.prototype['noteChange'] = function () {
      this['mayMakeGarbage'] = true;
      return true;
    };
  });

const spaceNeverTaken = (): Undo =>
  undoable([FileTable], () => {
    FileTable.prototype['remove'] = () => {};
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
