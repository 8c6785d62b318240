/** Leak checks that ask the garbage collector whether an object is reachable, instead of measuring memory. */
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';

setFlagsFromString('--expose-gc');
const collectGarbage = runInNewContext('gc') as () => void;

/**
 * Counts the objects that are still reachable. The caller's stack counts too, so create them in a separate function.
 */
export async function countReachable(objects: readonly WeakRef<object>[]): Promise<number> {
  for (let round = 0; round < 3; round++) {
    await new Promise((resolve) => setImmediate(resolve));
    collectGarbage();
  }
  return objects.filter((object) => object.deref() !== undefined).length;
}
