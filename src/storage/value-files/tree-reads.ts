/** Promise-based helpers that access the raw tree, without resolving pointers. */
import type { Engine, EngineBatch, EnginePair, EngineRange } from '../engine/index.js';
import { decodePointer, type ValueLocation, type ValuePointer } from './format.js';

const pairsPerPage = 512;

export const getManyFromTree = (tree: Engine, keys: readonly Buffer[]): Promise<readonly (Buffer | undefined)[]> =>
  new Promise((resolve, reject) =>
    tree.getMany(keys, (error, storedValues) => (error ? reject(error) : resolve(storedValues))),
  );

export const writeDurably = (batch: EngineBatch): Promise<void> =>
  new Promise((resolve, reject) => batch.write(true, (error) => (error ? reject(error) : resolve())));

/** Returns the pointer to each of these values of a file, or undefined where the tree no longer points to the value. */
export async function livePointers(
  tree: Engine,
  fileNumber: number,
  values: readonly Pick<ValueLocation, 'key' | 'offset'>[],
): Promise<readonly (ValuePointer | undefined)[]> {
  const storedValues = await getManyFromTree(
    tree,
    values.map(({ key }) => key),
  );
  return values.map(({ offset }, i) => {
    const pointer = decodePointer(storedValues[i]);
    return pointer?.file === fileNumber && pointer.offset === offset ? pointer : undefined;
  });
}

export async function* readTreePages(tree: Engine, range: EngineRange): AsyncGenerator<readonly EnginePair[]> {
  const iterator = tree.iterate(range);
  try {
    for (;;) {
      const pairs = await new Promise<readonly EnginePair[]>((resolve, reject) =>
        iterator.next(pairsPerPage, (error, page) => (error ? reject(error) : resolve(page))),
      );
      if (pairs.length === 0) return;
      yield pairs;
    }
  } finally {
    await new Promise<void>((resolve) => iterator.close(resolve));
  }
}
