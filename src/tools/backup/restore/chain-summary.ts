/** Summarizes the data in a backup chain, so that the backups of different clusters can be compared. */
import { initHash } from '../../../protocol/ring/index.js';
import type { BackupChain } from '../chain.js';
import { LatestLines } from '../data-files/latest-lines.js';
import { type BackupLine, keyIn } from '../data-files/line-format.js';
import { finishLayer, readLines } from '../data-files/read-lines.js';
import { type FileContentKind, keyCountOf, type Manifest, totalBytesOf } from '../manifest.js';

/** Up to this compressed size, the data files are read to count the keys exactly. */
const maxExactCountBytes = 8 * 1024 * 1024;

export type ChainSummary = {
  /** The manifest of the newest layer. */
  readonly manifest: Manifest;
  readonly keys: number;
  /** If false, `keys` is an upper bound, because a key may be in several layers. */
  readonly isKeyCountExact: boolean;
  /** The number of records in the chain's full backup, in which no key repeats. */
  readonly fullBackupKeys: number;
  /** The names of the buckets that have records. */
  readonly bucketsInUse: readonly string[];
};

const isLiveKey = (line: BackupLine): boolean =>
  line.gone !== true && line.op === undefined && keyIn(line) !== undefined;

/** Throws CORRUPT if a file that it reads is damaged. */
export async function summarizeChain(chain: BackupChain): Promise<ChainSummary> {
  await initHash();
  const { manifest } = chain.newestLayer;
  const buckets = new Set<number>(manifest.buckets.map(({ id }) => id));
  const usedBucketIds = new Set<number>();
  const latestLines = new LatestLines(chain.length - 1);
  let keys = 0;
  let fullBackupKeys = 0;
  let bytes = 0;
  let hasLeaderless = false;
  for await (const layer of chain.layers()) {
    const countedContents: FileContentKind[] = layer === chain.newestLayer ? ['keys', 'leases'] : ['keys'];
    if (!hasLeaderless) countedContents.push('merging');
    hasLeaderless ||= layer.manifest.isLedAlone !== true;
    fullBackupKeys = keyCountOf(layer.manifest);
    bytes += totalBytesOf(layer.manifest);
    for (const file of layer.manifest.files.filter(({ holds }) => countedContents.includes(holds))) {
      for (const id of file.buckets) usedBucketIds.add(id);
      if (bytes > maxExactCountBytes) {
        keys += file.records;
        continue;
      }
      for (const line of await readLines(layer, file)) {
        if (buckets.has(line.bucket) && (file.holds !== 'keys' || latestLines.acceptIfLatest(line)) && isLiveKey(line))
          keys++;
      }
    }
    if (bytes <= maxExactCountBytes) await finishLayer(layer, latestLines, buckets, () => {});
  }
  const bucketsInUse = manifest.buckets.filter(({ id }) => usedBucketIds.has(id)).map(({ name }) => name);
  return { manifest, keys, fullBackupKeys, isKeyCountExact: bytes <= maxExactCountBytes, bucketsInUse };
}
