/** Silent corruption, which no checksum detects. */
import { bucketId } from '../../../src/base/index.js';
import { initHash, ringHash } from '../../../src/protocol/ring/index.js';
import type { Engine } from '../../../src/storage/engine/index.js';
import { writeChecksum } from '../../../src/storage/state-machine/records/checksums.js';
import { readAllOrThrow } from '../../../src/storage/state-machine/records/isolated-reads.js';
import { dataKey } from '../../../src/storage/state-machine/records/keys.js';
import { writeBatch } from '../../../src/storage/state-machine/records/ranges.js';
import { withEngine } from './engine-calls.js';

/** On a stopped node, changes a value together with its checksum, and removes a key. */
export async function corruptSilently(
  stateDirectory: string,
  [changedKey, removedKey]: readonly [string, string],
  { bucket = 1, partOf = (engine: Engine): Engine => engine } = {},
): Promise<void> {
  await initHash();
  const keyOf = (name: string): Buffer => dataKey(bucketId(bucket), ringHash(Buffer.from(name)), Buffer.from(name));
  await withEngine('rocksdb', stateDirectory, async (rootEngine) => {
    const engine = partOf(rootEngine);
    const key = keyOf(changedKey);
    const [value] = await readAllOrThrow(engine, [key]);
    if (value === undefined) throw new Error(`${changedKey} is not in the state`);
    const record = Buffer.concat([key, value]);
    const at = record.length - 10;
    record[at] = (record[at] as number) ^ 1;
    writeChecksum(record, 0, record.length);
    const batch = engine.batch();
    batch.put(key, record.subarray(key.length));
    batch.delete(keyOf(removedKey));
    await writeBatch(batch, true);
  });
}
