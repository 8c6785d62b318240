/**
 * An in-memory adapter of the engine port for tests and the simulator, where a crash must lose exactly what a real
 * machine may lose.
 */
import { lowerBound } from '../../../src/base/index.js';
import type {
  Engine,
  EngineBatch,
  EngineCallback,
  EngineIterator,
  EnginePair,
  EngineRange,
} from '../../../src/storage/engine/engine.js';
import { SortedKeys } from './sorted-keys.js';

type Mutation = { readonly key: Buffer; readonly value: Buffer | undefined };
type Table = { readonly keys: SortedKeys; readonly values: Map<string, Buffer> };

const keyName = (key: Buffer): string => key.toString('latin1');

function mutate(table: Table, { key, value }: Mutation): void {
  const name = keyName(key);
  if (value !== undefined) {
    if (!table.values.has(name)) table.keys.add({ name, key });
    table.values.set(name, value);
  } else if (table.values.delete(name)) {
    table.keys.delete(name);
  }
}

export type MemoryEngine = Engine & {
  /**
   * Simulates a machine crash. Of the batches written since the last synced one, the first `keptBatches` survive and the rest
   * are lost.
   */
  crash(keptBatches?: number): void;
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
  repairBits(): void;
};

/** `defer` schedules callbacks: `setImmediate`, or the simulator's equivalent. */
export function memoryEngine(defer: (action: () => void) => void = setImmediate): MemoryEngine {
  let table: Table = { keys: new SortedKeys(), values: new Map() };
  const durable = new Map<string, Buffer>();
  let unsyncedBatches: (readonly Mutation[])[] = [];
  /** Maps each value with a flipped bit to the original. */
  const originalByDamaged = new WeakMap<Buffer, Buffer>();
  /** The incarnation of the simulated process. A batch created by an earlier incarnation is never written. */
  let incarnation = 0;

  const makeDurable = (batches: readonly (readonly Mutation[])[]): void => {
    for (const batch of batches) {
      for (const { key, value } of batch) {
        if (value === undefined) durable.delete(keyName(key));
        else durable.set(keyName(key), value);
      }
    }
  };

  const batch = (): EngineBatch => {
    const mutations: Mutation[] = [];
    const createdInIncarnation = incarnation;
    return {
      put: (key, value) => mutations.push({ key: Buffer.from(key), value: Buffer.from(value) }),
      delete: (key) => mutations.push({ key: Buffer.from(key), value: undefined }),
      get size() {
        return mutations.length;
      },
      write(sync, callback) {
        if (createdInIncarnation !== incarnation) return;
        for (const mutation of mutations) mutate(table, mutation);
        unsyncedBatches.push(mutations);
        if (sync) {
          makeDurable(unsyncedBatches);
          unsyncedBatches = [];
        }
        defer(() => callback(undefined));
      },
    };
  };

  const range = ({ gte, lt, reverse, keysOnly }: EngineRange): EnginePair[] => {
    const keys = table.keys.range(keyName(gte), keyName(lt));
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
      const values = keys.map((key) => table.values.get(keyName(key)));
      const isIntact = values.every((value) => value === undefined || !originalByDamaged.has(value));
      defer(() => {
        if (isIntact) callback(undefined, values);
        else callback(new Error('Corruption: block checksum mismatch'), []);
      });
    },
    batch,
    iterate(requestedRange): EngineIterator {
      const pairs = range(requestedRange);
      let at = 0;
      return {
        next: (count, callback) => {
          const page = pairs.slice(at, at + count);
          at += page.length;
          defer(() => callback(undefined, page));
        },
        seek: (key) => {
          const direction = requestedRange.reverse === true ? -1 : 1;
          at = lowerBound(pairs, ([other]) => direction * Buffer.compare(other, key) < 0);
        },
        close: (callback = () => {}) => defer(callback),
      };
    },
    tables: () => [],
    compactRange: () => Promise.resolve(),
    approximateBytes: () => Promise.resolve(undefined),
    crash(keptBatches = 0) {
      incarnation++;
      makeDurable(unsyncedBatches.slice(0, keptBatches));
      unsyncedBatches = [];
      table = { keys: new SortedKeys(), values: new Map(durable) };
      for (const name of durable.keys()) table.keys.add({ name, key: Buffer.from(name, 'latin1') });
    },
    flipBit(key, bit) {
      const name = keyName(key);
      const value = durable.get(name);
      if (value !== undefined && originalByDamaged.has(value)) return false;
      if (value === undefined || value.length === 0 || table.values.get(name) !== value) return false;
      const flipped = Buffer.from(value);
      const at = (bit >>> 3) % value.length;
      flipped[at] = (flipped[at] as number) ^ (1 << (bit & 7));
      originalByDamaged.set(flipped, value);
      table.values.set(name, flipped);
      durable.set(name, flipped);
      return true;
    },
    get isDamaged() {
      return [...table.values.values()].some((value) => originalByDamaged.has(value));
    },
    repairBits() {
      for (const values of [table.values, durable]) {
        for (const value of values.values()) {
          originalByDamaged.get(value)?.copy(value);
          originalByDamaged.delete(value);
        }
      }
    },
    dump: () => range({ gte: Buffer.alloc(0), lt: Buffer.alloc(64, 0xff) }),
  };
}
