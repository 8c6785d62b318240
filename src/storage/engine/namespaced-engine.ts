/**
 * A key namespace of an engine, exposed as an engine of its own: all keys that begin with one tag byte. Its batches are
 * batches of the underlying engine, so it has the same guarantees. The owner of the underlying engine opens and closes
 * it and manages its files.
 */
import type { Engine, EngineBatch, EngineIterator, EnginePair, EngineRange, SeparatedValues } from './engine.js';

export class NamespacedEngine implements Engine {
  readonly name: string;
  readonly separatedValues?: SeparatedValues;

  constructor(
    private readonly engine: Engine,
    private readonly prefixByte: number,
  ) {
    this.name = engine.name;
    const { separatedValues } = engine;
    if (separatedValues === undefined) return;
    this.separatedValues = {
      ...separatedValues,
      getManyFromTreeOnly: (keys, callback) =>
        separatedValues.getManyFromTreeOnly(
          keys.map((key) => this.prefixKey(key)),
          callback,
        ),
      liveBytesIn: (gte, lt) => separatedValues.liveBytesIn(this.prefixKey(gte), this.prefixKey(lt)),
    };
  }

  private prefixKey(key: Buffer): Buffer {
    const bytes = Buffer.allocUnsafe(key.length + 1);
    bytes[0] = this.prefixByte;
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
      keys.map((key) => this.prefixKey(key)),
      callback,
    );

  batch(): EngineBatch {
    const batch = this.engine.batch();
    return {
      put: (key, value) => batch.put(this.prefixKey(key), value),
      delete: (key) => batch.delete(this.prefixKey(key)),
      get size() {
        return batch.size;
      },
      write: (sync, callback) => batch.write(sync, callback),
    };
  }

  iterate(range: EngineRange): EngineIterator {
    const iterator = this.engine.iterate({ ...range, gte: this.prefixKey(range.gte), lt: this.prefixKey(range.lt) });
    return {
      next: (count, callback) =>
        iterator.next(count, (error, pairs) => callback(error, error === undefined ? pairs.map(stripPrefix) : pairs)),
      seek: (key) => iterator.seek(this.prefixKey(key)),
      close: (callback) => iterator.close(callback),
    };
  }

  tables(): readonly [] {
    return [];
  }

  compactRange: Engine['compactRange'] = (gte, lt) => this.engine.compactRange(this.prefixKey(gte), this.prefixKey(lt));
  approximateBytes: Engine['approximateBytes'] = (gte, lt) =>
    this.engine.approximateBytes(this.prefixKey(gte), this.prefixKey(lt));
}

const stripPrefix = ([key, value]: EnginePair): EnginePair => [key.subarray(1), value];
