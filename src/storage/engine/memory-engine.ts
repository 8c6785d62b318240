/**
 * The engine port in memory: for tests and the simulator, where a crash must lose exactly what a real machine may lose.
 *
 * A sorted array of keys beside a map: inserting moves the tail, which is quick up to some 100,000 keys.
 */
import { lowerBound } from '../../base/index.js';
import type { Engine, EngineBatch, EngineCallback, EngineIterator, EnginePair, EngineRange } from './engine.js';

type Mutation = { readonly key: Buffer; readonly value: Buffer | undefined };
type Table = { keys: Buffer[]; readonly values: Map<string, Buffer> };

const text = (key: Buffer): string => key.toString('latin1');

/** The position of the first key not below `key`. */
const placeOf = (keys: readonly Buffer[], key: Buffer): number =>
  lowerBound(keys, (other) => Buffer.compare(other, key) < 0);

function mutate(table: Table, { key, value }: Mutation): void {
  const name = text(key);
  if (value !== undefined) {
    if (!table.values.has(name)) table.keys.splice(placeOf(table.keys, key), 0, key);
    table.values.set(name, value);
  } else if (table.values.delete(name)) {
    table.keys.splice(placeOf(table.keys, key), 1);
  }
}

export type MemoryEngine = Engine & {
  /** The machine stops: batches that no synced one followed are lost, from some point on. `keep` of them survive. */
  crash(keep?: number): void;
  /** Every pair, in order. */
  dump(): readonly EnginePair[];
  /**
   * A bit of a key's value flips on the disk. As in RocksDB, iterators show it so, and who asks for the key is told that it does not
   * read, until it is written again. False: there is no such value on the disk.
   */
  flipBit(key: Buffer, bit: number): boolean;
  /** Whether a flipped bit is there still. */
  readonly isDamaged: boolean;
  /** What has flipped is as it was written, also for iterators that are open: they read the same disk. */
  mend(): void;
};

/** `defer` runs callbacks later: `setImmediate`, or a simulator's. */
export function memoryEngine(defer: (action: () => void) => void = setImmediate): MemoryEngine {
  let table: Table = { keys: [], values: new Map() };
  let durable: Table = { keys: [], values: new Map() };
  let unsynced: (readonly Mutation[])[] = [];
  /** What was written, by values of which a bit has flipped. */
  const damaged = new WeakMap<Buffer, Buffer>();
  /** Of the process: what one has gathered is gone with it. */
  let life = 0;

  const settle = (batches: readonly (readonly Mutation[])[]): void => {
    for (const batch of batches) for (const mutation of batch) mutate(durable, mutation);
  };

  const batch = (): EngineBatch => {
    const mutations: Mutation[] = [];
    const madeIn = life;
    return {
      put: (key, value) => mutations.push({ key: Buffer.from(key), value: Buffer.from(value) }),
      delete: (key) => mutations.push({ key: Buffer.from(key), value: undefined }),
      get size() {
        return mutations.length;
      },
      write(sync, callback) {
        if (madeIn !== life) return;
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
    const keys = table.keys.slice(placeOf(table.keys, gte), placeOf(table.keys, lt));
    if (reverse === true) keys.reverse();
    return keys.map((key) => [key, keysOnly === true ? Buffer.alloc(0) : (table.values.get(text(key)) as Buffer)]);
  };

  return {
    name: 'memory',
    open: () => {
      life++;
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
          at = lowerBound(pairs, ([other]) => Buffer.compare(other, key) < 0);
        },
        close: (callback = () => {}) => defer(callback),
      };
    },
    tables: () => [],
    compactRange: () => Promise.resolve(),
    approximateBytes: () => Promise.resolve(undefined),
    crash(keep = 0) {
      life++;
      settle(unsynced.slice(0, keep));
      unsynced = [];
      table = { keys: [...durable.keys], values: new Map(durable.values) };
      durable = { keys: [...table.keys], values: new Map(table.values) };
    },
    flipBit(key, bit) {
      const name = text(key);
      const value = durable.values.get(name);
      if (value !== undefined && damaged.has(value)) return false;
      if (value === undefined || value.length === 0 || table.values.get(name) !== value) return false;
      const flipped = Buffer.from(value);
      const at = (bit >>> 3) % value.length;
      flipped[at] = (flipped[at] as number) ^ (1 << (bit & 7));
      damaged.set(flipped, value);
      table.values.set(name, flipped);
      durable.values.set(name, flipped);
      return true;
    },
    get isDamaged() {
      return [...table.values.values()].some((value) => damaged.has(value));
    },
    mend() {
      for (const { values } of [table, durable]) {
        for (const value of values.values()) {
          damaged.get(value)?.copy(value);
          damaged.delete(value);
        }
      }
    },
    dump: () => range({ gte: Buffer.alloc(0), lt: Buffer.alloc(64, 0xff) }),
  };
}
