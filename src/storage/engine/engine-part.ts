/**
 * A key namespace of an engine, exposed as an engine of its own: all keys that begin with one tag byte. Its batches are
 * batches of the underlying engine, so it has the same guarantees. The owner of the underlying engine opens and closes
 * it and manages its files.
 */
import type { Engine, EngineBatch, EngineIterator, EnginePair, EngineRange, SeparatedValues } from './engine.js';

export class EnginePart implements Engine {
  readonly name: string;
  readonly apart?: SeparatedValues;

  constructor(
    private readonly engine: Engine,
    private readonly tag: number,
  ) {
    this.name = engine.name;
    const { apart } = engine;
    if (apart === undefined) return;
    this.apart = {
      ...apart,
      probe: (keys, callback) =>
        apart.probe(
          keys.map((key) => this.keyOf(key)),
          callback,
        ),
      liveBytesIn: (gte, lt) => apart.liveBytesIn(this.keyOf(gte), this.keyOf(lt)),
    };
  }

  private keyOf(key: Buffer): Buffer {
    const bytes = Buffer.allocUnsafe(key.length + 1);
    bytes[0] = this.tag;
    key.copy(bytes, 1);
    return bytes;
  }

  open(): Promise<void> {
    return Promise.resolve();
  }

  close(): Promise<void> {
    return Promise.resolve();
  }

  getMany: Engine['getMany'] = (keys, callback) =>
    this.engine.getMany(
      keys.map((key) => this.keyOf(key)),
      callback,
    );

  batch(): EngineBatch {
    const batch = this.engine.batch();
    return {
      put: (key, value) => batch.put(this.keyOf(key), value),
      delete: (key) => batch.delete(this.keyOf(key)),
      get size() {
        return batch.size;
      },
      write: (sync, callback) => batch.write(sync, callback),
    };
  }

  iterate(range: EngineRange): EngineIterator {
    const iterator = this.engine.iterate({ ...range, gte: this.keyOf(range.gte), lt: this.keyOf(range.lt) });
    return {
      next: (count, callback) =>
        iterator.next(count, (error, pairs) => callback(error, error === undefined ? pairs.map(inPart) : pairs)),
      seek: (key) => iterator.seek(this.keyOf(key)),
      close: (callback) => iterator.close(callback),
    };
  }

  tables(): readonly [] {
    return [];
  }

  compactRange: Engine['compactRange'] = (gte, lt) => this.engine.compactRange(this.keyOf(gte), this.keyOf(lt));
  approximateBytes: Engine['approximateBytes'] = (gte, lt) =>
    this.engine.approximateBytes(this.keyOf(gte), this.keyOf(lt));
}

const inPart = ([key, value]: EnginePair): EnginePair => [key.subarray(1), value];
