/** Promise-based helpers that access the raw tree, without resolving pointers. */
import type { Engine, EngineBatch, EnginePair, EngineRange } from '../engine/index.js';
import { decodePointer, type Placed, type Pointer } from './format.js';

const pairsPerPage = 512;

export const lookUp = (tree: Engine, keys: readonly Buffer[]): Promise<readonly (Buffer | undefined)[]> =>
  new Promise((resolve, reject) => tree.getMany(keys, (error, found) => (error ? reject(error) : resolve(found))));

export const writeDurably = (batch: EngineBatch): Promise<void> =>
  new Promise((resolve, reject) => batch.write(true, (error) => (error ? reject(error) : resolve())));

/** Returns the pointer to each of these values of a file, or undefined where the tree no longer points to the value. */
export async function livePointers(
  tree: Engine,
  file: number,
  values: readonly Pick<Placed, 'key' | 'offset'>[],
): Promise<readonly (Pointer | undefined)[]> {
  const found = await lookUp(
    tree,
    values.map(({ key }) => key),
  );
  return values.map(({ offset }, at) => {
    const pointer = decodePointer(found[at]);
    return pointer?.file === file && pointer.offset === offset ? pointer : undefined;
  });
}

export async function* pagesIn(tree: Engine, range: EngineRange): AsyncGenerator<readonly EnginePair[]> {
  const iterator = tree.iterate(range);
  try {
    for (;;) {
      const pairs = await new Promise<readonly EnginePair[]>((resolve, reject) =>
        iterator.next(pairsPerPage, (error, some) => (error ? reject(error) : resolve(some))),
      );
      if (pairs.length === 0) return;
      yield pairs;
    }
  } finally {
    await new Promise<void>((resolve) => iterator.close(resolve));
  }
}
