/**
 * An in-memory adapter of the engine port for tests and the simulator, where a crash must lose exactly what a real
 * machine may lose.
 */
import { lowerBound } from '../../src/base/index.js';
import type {
  Engine,
  EngineBatch,
  EngineCallback,
  EngineIterator,
  EnginePair,
  EngineRange,
} from '../../src/storage/engine/engine.js';
import { SortedKeys } from './sorted-keys.js';

type Mutation = { readonly key: Buffer; readonly value: Buffer | undefined };
type Table = { readonly keys: SortedKeys; readonly values: Map<string, Buffer> };

const text = (key: Buffer): string => key.toString('latin1');

function mutate(table: Table, { key, value }: Mutation): void {
  const name = text(key);
  if (value !== undefined) {
    if (!table.values.has(name)) table.keys.add({ name, key });
    table.values.set(name, value);
  } else if (table.values.delete(name)) {
    table.keys.delete(name);
  }
}

export type MemoryEngine = Engine & {
  /**
   * Simulates a machine crash. Of the batches written since the last synced one, the first `keep` survive and the rest
   * are lost.
   */
  crash(keep?: number): void;
  /** Every pair, in order. */
  dump(): readonly EnginePair[];
  /**
   * Flips a bit of a key's value on the simulated disk. As in RocksDB, iterators return the damaged value, and lookups
   * of the key fail until it is overwritten. Returns false if no such value is on disk.
   */
  flipBit(key: Buffer, bit: number): boolean;
  /** Whether any value still has a flipped bit. */
  readonly isDamaged: boolean;
  /** Restores all flipped bits, also for open iterators, which read the same simulated disk. */
  mend(): void;
};

/** `defer` schedules callbacks: `setImmediate`, or the simulator's equivalent. */
export function memoryEngine(defer: (action: () => void) => void = setImmediate): MemoryEngine {
  let table: Table = { keys: new SortedKeys(), values: new Map() };
  const durable = new Map<string, Buffer>();
  let unsynced: (readonly Mutation[])[] = [];
  /** Maps each value with a flipped bit to the original. */
  const damaged = new WeakMap<Buffer, Buffer>();
  /** The incarnation of the simulated process. A batch created by an earlier incarnation is never written. */
  let incarnation = 0;

  const settle = (batches: readonly (readonly Mutation[])[]): void => {
    for (const batch of batches) {
      for (const { key, value } of batch) {
        if (value === undefined) durable.delete(text(key));
        else durable.set(text(key), value);
      }
    }
  };

  const batch = (): EngineBatch => {
    const mutations: Mutation[] = [];
    const madeIn = incarnation;
    return {
      put: (key, value) => mutations.push({ key: Buffer.from(key), value: Buffer.from(value) }),
      delete: (key) => mutations.push({ key: Buffer.from(key), value: undefined }),
      get size() {
        return mutations.length;
      },
      write(sync, callback) {
        if (madeIn !== incarnation) return;
        for (const mutation of mutations) mutate(table, mutation);
        unsynced.push(mutations);
        if (sync) {
          settle(unsynced);
          unsynced = [];
        }
        defer(() => callback(undefined));
      },
    };
  };

  const range = ({ gte, lt, reverse, keysOnly }: EngineRange): EnginePair[] => {
    const keys = table.keys.range(text(gte), text(lt));
    if (reverse === true) keys.reverse();
    return keys.map(({ name, key }) => [key, keysOnly === true ? Buffer.alloc(0) : (table.values.get(name) as Buffer)]);
  };

  return {
    name: 'memory',
    open: () => {
      incarnation++;
      return Promise.resolve();
    },
    close: () => Promise.resolve(),
    getMany(keys, callback: EngineCallback<readonly (Buffer | undefined)[]>) {
      const values = keys.map((key) => table.values.get(text(key)));
      const isSound = values.every((value) => value === undefined || !damaged.has(value));
      defer(() => {
        if (isSound) callback(undefined, values);
        else callback(new Error('Corruption: block checksum mismatch'), []);
      });
    },
    batch,
    iterate(wanted): EngineIterator {
      const pairs = range(wanted);
      let at = 0;
      return {
        next: (count, callback) => {
          const some = pairs.slice(at, at + count);
          at += some.length;
          defer(() => callback(undefined, some));
        },
        seek: (key) => {
          const direction = wanted.reverse === true ? -1 : 1;
          at = lowerBound(pairs, ([other]) => direction * Buffer.compare(other, key) < 0);
        },
        close: (callback = () => {}) => defer(callback),
      };
    },
    tables: () => [],
    compactRange: () => Promise.resolve(),
    approximateBytes: () => Promise.resolve(undefined),
    crash(keep = 0) {
      incarnation++;
      settle(unsynced.slice(0, keep));
      unsynced = [];
      table = { keys: new SortedKeys(), values: new Map(durable) };
      for (const name of durable.keys()) table.keys.add({ name, key: Buffer.from(name, 'latin1') });
    },
    flipBit(key, bit) {
      const name = text(key);
      const value = durable.get(name);
      if (value !== undefined && damaged.has(value)) return false;
      if (value === undefined || value.length === 0 || table.values.get(name) !== value) return false;
      const flipped = Buffer.from(value);
      const at = (bit >>> 3) % value.length;
      flipped[at] = (flipped[at] as number) ^ (1 << (bit & 7));
      damaged.set(flipped, value);
      table.values.set(name, flipped);
      durable.set(name, flipped);
      return true;
    },
    get isDamaged() {
      return [...table.values.values()].some((value) => damaged.has(value));
    },
    mend() {
      for (const values of [table.values, durable]) {
        for (const value of values.values()) {
          damaged.get(value)?.copy(value);
          damaged.delete(value);
        }
      }
    },
    dump: () => range({ gte: Buffer.alloc(0), lt: Buffer.alloc(64, 0xff) }),
  };
}
