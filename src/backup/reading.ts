/** Lines of backups, file by file. Each is held against its checksum first. */
import { RingraftError } from '../base/index.js';
import type { Chain, Layer } from './chain.js';
import { sha256Of } from './file-writer.js';
import { gzip } from './gzip.js';
import { LatestLines } from './latest-lines.js';
import type { BackupFile, Holds, Manifest } from './manifest.js';
import { keyIn, type Line, linesIn } from './records.js';

/** Those that have something of the buckets. */
export const filesWith = ({ files }: Manifest, holds: Holds, buckets: ReadonlySet<number>): readonly BackupFile[] =>
  files.filter((file) => file.holds === holds && file.buckets.some((id) => buckets.has(id)));

/** Throws CORRUPT where the file is not the one that was written. */
export async function readLines({ manifest: { id }, read }: Layer, file: BackupFile): Promise<Iterable<Line>> {
  const bytes = await read(file.name);
  if (bytes === undefined) throw new RingraftError('CORRUPT', `backup ${id} lacks its file ${file.name}`);
  if (sha256Of(bytes) !== file.sha256) {
    throw new RingraftError('CORRUPT', `${file.name} of backup ${id} is not as it was written`);
  }
  return linesIn((await gzip.decompress(bytes)).toString(), file.name);
}

type OnFile = (file: BackupFile) => void;

/** Those of the keys of one bucket that hold, a file at a time. */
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

/** How many keys of the bucket with this prefix were on a lease. */
export async function countLeased({ newest }: Chain, bucketId: number, prefix: Buffer): Promise<number> {
  let count = 0;
  for (const file of filesWith(newest.manifest, 'leases', new Set([bucketId]))) {
    for (const line of await readLines(newest, file)) {
      if (line.bucket === bucketId && keyIn(line)?.subarray(0, prefix.length).equals(prefix) === true) count++;
    }
  }
  return count;
}

/** All keys of this backup were taken: what follows is of older ones. */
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

/** Of a leaderless bucket the newest backup that has any has all. */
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
