/** Large writes that run alongside the workloads, to fill the buffers of a slow consumer. */
import { type Clock, isRingraftError, pause } from '../../../src/base/index.js';
import type { DirectClient } from '../../../src/client/direct/index.js';

const valueBytes = 128 * 1024;
const pauseMs = 10;
const timeoutMs = 2000;
const concurrency = 8;

/** Writes to these keys until `signal` is aborted. Failed writes are ignored. */
export async function writeBallast(
  client: DirectClient,
  bucket: string,
  keys: readonly string[],
  clock: Clock,
  signal: AbortSignal,
): Promise<void> {
  const value = Buffer.alloc(valueBytes, 0x2e);
  const runWriter = async (firstIndex: number): Promise<void> => {
    for (let index = firstIndex; !signal.aborted; index += concurrency) {
      try {
        await client.put(bucket, keys[index % keys.length] as string, value, { timeoutMs });
      } catch (error) {
        if (!isRingraftError(error)) throw error;
      }
      await pause(clock, pauseMs);
    }
  };
  await Promise.all(Array.from({ length: concurrency }, (_, index) => runWriter(index)));
}
