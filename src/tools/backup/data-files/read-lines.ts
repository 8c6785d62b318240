/** Reads the lines of a backup chain, file by file. Each file's checksum is verified first. */

import { mapConcurrent, RingraftError } from '../../../base/index.js';
import { maxConcurrentReads } from '../../backup-targets/index.js';
import type { BackupChain } from '../chain.js';
import type { BackupFile, ChainLayer, FileContentKind, Manifest } from '../manifest.js';
import { sha256Of } from './file-writer.js';
import { gzip } from './gzip.js';
import { LatestLines } from './latest-lines.js';
import { type BackupLine, keyIn, parseLines } from './line-format.js';

/** Returns the files of one kind that have lines of any of the buckets. */
export const filesWith = (
  { files }: Manifest,
  contentKind: FileContentKind,
  buckets: ReadonlySet<number>,
): readonly BackupFile[] =>
  files.filter((file) => file.holds === contentKind && file.buckets.some((id) => buckets.has(id)));

/** Throws CORRUPT if the file is missing or its checksum is wrong. */
async function readVerifiedFile({ manifest: { id }, read }: ChainLayer, file: BackupFile): Promise<Buffer> {
  const bytes = await read(file.name);
  if (bytes === undefined) throw new RingraftError('CORRUPT', `file ${file.name} of backup ${id} is missing`);
  if (sha256Of(bytes) !== file.sha256) {
    throw new RingraftError('CORRUPT', `file ${file.name} of backup ${id} is damaged (checksum mismatch)`);
  }
  return bytes;
}

export async function readLines(layer: ChainLayer, file: BackupFile): Promise<Iterable<BackupLine>> {
  return parseLines((await gzip.decompress(await readVerifiedFile(layer, file))).toString(), file.name);
}

type OnFile = (file: BackupFile) => void;

/** Verifies exactly the files that a restore of the buckets needs. Throws CORRUPT for a missing or changed one. */
export async function verifyRequiredFiles(
  chain: BackupChain,
  buckets: ReadonlySet<number>,
  onFile: OnFile,
): Promise<void> {
  let needsLeaderless = true;
  for await (const layer of chain.layers()) {
    const requiredContents: FileContentKind[] = ['keys', 'gone'];
    if (layer === chain.newestLayer) requiredContents.push('leases');
    if (needsLeaderless && layer.manifest.isLedAlone !== true) {
      requiredContents.push('merging');
      needsLeaderless = false;
    }
    await mapConcurrent(
      requiredContents.flatMap((contentKind) => filesWith(layer.manifest, contentKind, buckets)),
      maxConcurrentReads,
      async (file) => {
        await readVerifiedFile(layer, file);
        onFile(file);
      },
    );
  }
}

/** Yields the latest line of each key of one bucket, a file at a time. */
export async function* latestKeyLines(
  chain: BackupChain,
  bucketId: number,
  onFile: OnFile,
): AsyncGenerator<readonly BackupLine[]> {
  const ids = new Set([bucketId]);
  const latestLines = new LatestLines(chain.length - 1);
  for await (const layer of chain.layers()) {
    for (const file of filesWith(layer.manifest, 'keys', ids)) {
      const lines = Array.from(await readLines(layer, file)).filter(({ bucket }) => bucket === bucketId);
      yield lines.filter((line) => latestLines.acceptIfLatest(line));
      onFile(file);
    }
    await finishLayer(layer, latestLines, ids, onFile);
  }
}

/** Counts the leased keys of a bucket that have the prefix. */
export async function countLeasedKeys({ newestLayer }: BackupChain, bucketId: number, prefix: Buffer): Promise<number> {
  let count = 0;
  for (const file of filesWith(newestLayer.manifest, 'leases', new Set([bucketId]))) {
    for (const line of await readLines(newestLayer, file)) {
      if (line.bucket === bucketId && keyIn(line)?.subarray(0, prefix.length).equals(prefix) === true) count++;
    }
  }
  return count;
}

/**
 * Finishes a layer after its keys have been read: applies its `gone` lines, and moves `latestLines` on to the next older
 * layer.
 */
export async function finishLayer(
  layer: ChainLayer,
  latestLines: LatestLines,
  buckets: ReadonlySet<number>,
  onFile: OnFile,
): Promise<void> {
  for (const file of filesWith(layer.manifest, 'gone', buckets)) {
    for (const line of await readLines(layer, file)) latestLines.supersede(line);
    onFile(file);
  }
  latestLines.nextLayer(layer.manifest);
}

/**
 * Yields the lines of a leaderless bucket. Such buckets are always copied in full, so only the newest layer that has
 * them is read.
 */
export async function* leaderlessLines(
  chain: BackupChain,
  bucketId: number,
  onFile: OnFile,
): AsyncGenerator<readonly BackupLine[]> {
  for await (const layer of chain.layers()) {
    if (layer.manifest.isLedAlone === true) continue;
    for (const file of filesWith(layer.manifest, 'merging', new Set([bucketId]))) {
      yield Array.from(await readLines(layer, file)).filter(({ bucket }) => bucket === bucketId);
      onFile(file);
    }
    return;
  }
}
