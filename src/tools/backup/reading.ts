/** Reads the lines of a backup chain, file by file. Each file's checksum is verified first. */
import { RingraftError } from '../../base/index.js';
import type { Chain } from './chain.js';
import { sha256Of } from './file-writer.js';
import { gzip } from './gzip.js';
import { inOrder } from './in-order.js';
import { LatestLines } from './latest-lines.js';
import type { BackupFile, FileContent, Layer, Manifest } from './manifest.js';
import { keyIn, type Line, linesIn } from './records.js';

/** Returns the files of one kind that have lines of any of the buckets. */
export const filesWith = (
  { files }: Manifest,
  holds: FileContent,
  buckets: ReadonlySet<number>,
): readonly BackupFile[] => files.filter((file) => file.holds === holds && file.buckets.some((id) => buckets.has(id)));

/** Throws CORRUPT if the file is missing or its checksum is wrong. */
async function readFile({ manifest: { id }, read }: Layer, file: BackupFile): Promise<Buffer> {
  const bytes = await read(file.name);
  if (bytes === undefined) throw new RingraftError('CORRUPT', `file ${file.name} of backup ${id} is missing`);
  if (sha256Of(bytes) !== file.sha256) {
    throw new RingraftError('CORRUPT', `file ${file.name} of backup ${id} is damaged (checksum mismatch)`);
  }
  return bytes;
}

export async function readLines(layer: Layer, file: BackupFile): Promise<Iterable<Line>> {
  return linesIn((await gzip.decompress(await readFile(layer, file))).toString(), file.name);
}

type OnFile = (file: BackupFile) => void;

/** Verifies exactly the files that a restore of the buckets needs. Throws CORRUPT for a missing or changed one. */
export async function checkFiles(chain: Chain, buckets: ReadonlySet<number>, onFile: OnFile): Promise<void> {
  let lacksMerging = true;
  for await (const layer of chain.layers()) {
    const needed: FileContent[] = ['keys', 'gone'];
    if (layer === chain.newest) needed.push('leases');
    if (lacksMerging && layer.manifest.isLedAlone !== true) {
      needed.push('merging');
      lacksMerging = false;
    }
    await inOrder(
      needed.flatMap((holds) => filesWith(layer.manifest, holds, buckets)),
      async (file) => {
        await readFile(layer, file);
        onFile(file);
      },
    );
  }
}

/** Yields the latest line of each key of one bucket, a file at a time. */
export async function* keyLines(chain: Chain, bucketId: number, onFile: OnFile): AsyncGenerator<readonly Line[]> {
  const ids = new Set([bucketId]);
  const latest = new LatestLines(chain.length - 1);
  for await (const layer of chain.layers()) {
    for (const file of filesWith(layer.manifest, 'keys', ids)) {
      const lines = Array.from(await readLines(layer, file)).filter(({ bucket }) => bucket === bucketId);
      yield lines.filter((line) => latest.take(line));
      onFile(file);
    }
    await passLayer(layer, latest, ids, onFile);
  }
}

/** Counts the leased keys of a bucket that have the prefix. */
export async function countLeased({ newest }: Chain, bucketId: number, prefix: Buffer): Promise<number> {
  let count = 0;
  for (const file of filesWith(newest.manifest, 'leases', new Set([bucketId]))) {
    for (const line of await readLines(newest, file)) {
      if (line.bucket === bucketId && keyIn(line)?.subarray(0, prefix.length).equals(prefix) === true) count++;
    }
  }
  return count;
}

/**
 * Finishes a layer after its keys have been read: applies its `gone` lines, and moves `latest` on to the next older
 * layer.
 */
export async function passLayer(
  layer: Layer,
  latest: LatestLines,
  buckets: ReadonlySet<number>,
  onFile: OnFile,
): Promise<void> {
  for (const file of filesWith(layer.manifest, 'gone', buckets)) {
    for (const line of await readLines(layer, file)) latest.forget(line);
    onFile(file);
  }
  latest.next(layer.manifest);
}

/**
 * Yields the lines of a leaderless bucket. Such buckets are always copied in full, so only the newest layer that has
 * them is read.
 */
export async function* mergingLines(chain: Chain, bucketId: number, onFile: OnFile): AsyncGenerator<readonly Line[]> {
  for await (const layer of chain.layers()) {
    if (layer.manifest.isLedAlone === true) continue;
    for (const file of filesWith(layer.manifest, 'merging', new Set([bucketId]))) {
      yield Array.from(await readLines(layer, file)).filter(({ bucket }) => bucket === bucketId);
      onFile(file);
    }
    return;
  }
}
