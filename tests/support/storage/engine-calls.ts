/** The engine port with promises, for tests. */
import {
  type Engine,
  type EngineIterator,
  type EnginePair,
  type EngineRange,
  type EngineType,
  openEngine,
} from '../../../src/storage/engine/index.js';

export type EngineChange = readonly [key: string, value: string | undefined];

/** Opens the engine for the duration of `work`. */
export async function withEngine<T>(type: EngineType, path: string, work: (engine: Engine) => Promise<T>): Promise<T> {
  const engine = openEngine(type, path);
  await engine.open();
  try {
    return await work(engine);
  } finally {
    await engine.close();
  }
}

/** Writes one batch; resolves when its callback ran. */
export function writeChanges(engine: Engine, changes: readonly EngineChange[], sync = false): Promise<void> {
  const batch = engine.batch();
  for (const [key, value] of changes) {
    if (value === undefined) batch.delete(Buffer.from(key, 'latin1'));
    else batch.put(Buffer.from(key, 'latin1'), Buffer.from(value, 'latin1'));
  }
  return new Promise((resolve, reject) => batch.write(sync, (error) => (error ? reject(error) : resolve())));
}

export function getValues(engine: Engine, keys: readonly string[]): Promise<readonly (string | undefined)[]> {
  return new Promise((resolve, reject) => {
    engine.getMany(
      keys.map((key) => Buffer.from(key, 'latin1')),
      (error, values) => (error ? reject(error) : resolve(values.map((value) => value?.toString('latin1')))),
    );
  });
}

export const nextPairs = (iterator: EngineIterator, count: number): Promise<readonly EnginePair[]> =>
  new Promise((resolve, reject) => iterator.next(count, (error, pairs) => (error ? reject(error) : resolve(pairs))));

/** Reads an iterator to its end, then closes it. */
export async function drainIterator(
  iterator: EngineIterator,
  count = 100,
): Promise<readonly (readonly [string, string])[]> {
  const entries: (readonly [string, string])[] = [];
  for (;;) {
    const pairs = await nextPairs(iterator, count);
    if (pairs.length === 0) break;
    for (const [key, value] of pairs) entries.push([key.toString('latin1'), value.toString('latin1')]);
  }
  await new Promise<void>((resolve) => iterator.close(resolve));
  return entries;
}

export const fullKeyRange: EngineRange = { gte: Buffer.from([0]), lt: Buffer.alloc(40, 0xff) };
