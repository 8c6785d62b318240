/**
 * Mutants of value files, for `value-simulation.ts`. Each replaces a method of the product, and returns a function that
 * restores it.
 */
import type { EngineBatch } from '../../src/storage/engine/index.js';
import { Appender } from '../../src/storage/value-files/appender.js';
import { FileTable, type KnownFile } from '../../src/storage/value-files/file-table.js';
import { recordKey } from '../../src/storage/value-files/format.js';
import { Mover, type MoverParts } from '../../src/storage/value-files/mover.js';
import { ValueBatch } from '../../src/storage/value-files/value-batch.js';
import type { DiskFile } from '../../src/storage/wal/index.js';

type Undo = () => void;

function replace<Method>(prototype: object, name: string, make: (real: Method) => Method): Undo {
  const real = Reflect.get(prototype, name) as Method;
  Reflect.set(prototype, name, make(real));
  return () => Reflect.set(prototype, name, real);
}

const partsOf = (mover: Mover): MoverParts => Reflect.get(mover, 'parts');

/** A file is deleted before the batches that emptied it are durable. */
const spaceTakenTooEarly = (): Undo =>
  replace<Mover['empty']>(
    Mover.prototype,
    'empty',
    (real) =>
      function (this: Mover, file, rest) {
        const parts = partsOf(this);
        const batch = (): EngineBatch => {
          const inner = parts.tree.batch();
          const write = inner.write.bind(inner);
          return Object.assign(inner, { write: (_: boolean, callback: () => void) => write(false, callback) });
        };
        return real.call(new Mover({ ...parts, tree: { ...parts.tree, batch } }), file, rest);
      },
  );

/** The tree gets the pointer before the value is durable. */
const pointerBeforeValue = (): Undo =>
  replace(Appender.prototype, 'write', () => (handle: DiskFile, pieces: readonly Buffer[], offset: number) => {
    handle.writeDurably([Buffer.concat(pieces)], offset, () => {});
    return Promise.resolve();
  });

const spaceTakenUnderReaders = (): Undo => replace(FileTable.prototype, 'readersOf', () => () => new Set());

/** A file is deleted because none of its samples is live. */
const estimateTrusted = (): Undo =>
  replace<Mover['empty']>(
    Mover.prototype,
    'empty',
    (real) =>
      async function (this: Mover, file: KnownFile, rest) {
        const { tree, table, fresh, lasting } = partsOf(this);
        if (file.bytes === 0 || file.liveBytes > 0 || fresh.isWriting(file) || lasting.isWriting(file))
          return real.call(this, file, rest);
        const batch = tree.batch();
        batch.delete(recordKey(file.number));
        await new Promise((resolve) => batch.write(true, resolve));
        table.letGo(file);
      },
  );

/** Garbage collection moves values concurrently with user batches, not between them. */
const moveUndoesWrite = (): Undo =>
  replace<(this: Mover, ...rest: unknown[]) => Promise<void>>(
    Mover.prototype,
    'move',
    (real) =>
      function (...rest) {
        const parts = { ...partsOf(this), line: { take: (write: () => Promise<void>) => write() } };
        return real.apply(new Mover(parts as MoverParts), rest);
      },
  );

/** A pointer is put last in its batch, even if its key was written again. */
const pointerUndoesDelete = (): Undo =>
  replace(
    ValueBatch.prototype,
    'noteChange',
    () =>
      function (this: ValueBatch) {
        return Reflect.set(this, 'mayMakeGarbage', true);
      },
  );

const spaceNeverTaken = (): Undo => replace(FileTable.prototype, 'remove', () => () => {});

export const valueMutants = {
  'space-taken-too-early': spaceTakenTooEarly,
  'pointer-before-value': pointerBeforeValue,
  'space-taken-under-readers': spaceTakenUnderReaders,
  'estimate-trusted': estimateTrusted,
  'move-undoes-write': moveUndoesWrite,
  'pointer-undoes-delete': pointerUndoesDelete,
  'space-never-taken': spaceNeverTaken,
} as const;
