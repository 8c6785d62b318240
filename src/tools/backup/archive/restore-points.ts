/**
 * The files for point-in-time recovery. A restore point ("point") holds the changes of a few seconds, as one file in
 * the directory of the backup that it builds on. Its name has its time and the interval since the previous point, so a
 * listing is enough to find a time or a gap.
 *
 *   name = BACKUP/point-TIME-MILLISECONDS
 *   file = length:u32, the gzipped manifest, then the files that it names, concatenated
 */
import { RingraftError } from '../../../base/index.js';
import type { FileSizes, Storage } from '../../backup-targets/index.js';
import { gzip } from '../data-files/gzip.js';
import { type ChainLayer, filePathOf, type Manifest, parseManifest } from '../manifest.js';

export type RestorePoint = {
  readonly name: string;
  /** The id of the backup that the point builds on. */
  readonly backup: string;
  readonly takenAtMs: number;
  /** The time of the previous point or, for the first point, of the backup. */
  readonly afterMs: number;
};

const pointNamePattern = /^(.+)\/point-(\d{4}-\d\d-\d\dT)(\d\d)-(\d\d)-(\d\d\.\d{3}Z)-(\d+)$/;
const lengthPrefixBytes = 4;

/** Colons are replaced, because some file systems do not allow them. */
export const formatTimeForFileName = (timeMs: number): string => new Date(timeMs).toISOString().replaceAll(':', '-');

export const pointFileName = ({ backup, takenAtMs, afterMs }: Omit<RestorePoint, 'name'>): string =>
  `${backup}/point-${formatTimeForFileName(takenAtMs)}-${takenAtMs - afterMs}`;

/** Returns the points in a listing, oldest first. */
export const pointsIn = (names: readonly string[]): readonly RestorePoint[] =>
  names
    .flatMap((name): RestorePoint | readonly RestorePoint[] => {
      const [, backup, day, hour, minute, second, intervalMs] = pointNamePattern.exec(name) ?? [];
      if (backup === undefined) return [];
      const takenAtMs = Date.parse(`${day}${hour}:${minute}:${second}`);
      return { name, backup, takenAtMs, afterMs: takenAtMs - Number(intervalMs) };
    })
    .sort((a, b) => a.takenAtMs - b.takenAtMs);

/**
 * Returns the points that `point` builds on, newest first. `points` are all points on its backup. Throws CORRUPT if one
 * is missing.
 */
export function pointsBefore(
  point: RestorePoint,
  points: readonly RestorePoint[],
  backup: Manifest,
): readonly RestorePoint[] {
  const byTime = new Map(points.map((candidate) => [candidate.takenAtMs, candidate]));
  const olderPoints: RestorePoint[] = [];
  for (let { afterMs } = point; afterMs !== backup.takenAtMs;) {
    const previousPoint = byTime.get(afterMs);
    if (previousPoint === undefined || previousPoint.afterMs >= afterMs) {
      const time = new Date(afterMs).toISOString();
      throw new RingraftError('CORRUPT', `${point.name} builds on restore point ${time}, which is missing`);
    }
    olderPoints.push(previousPoint);
    afterMs = previousPoint.afterMs;
  }
  return olderPoints;
}

/** Returns the points whose chain back to the backup has no missing or empty file. No file is read. */
export function reachablePoints(
  points: readonly RestorePoint[],
  backup: Manifest,
  sizes: FileSizes,
): readonly RestorePoint[] {
  const reachableTimes = new Set([backup.takenAtMs]);
  for (const { name, afterMs, takenAtMs } of points) {
    if (reachableTimes.has(afterMs) && sizes.get(name) !== 0) reachableTimes.add(takenAtMs);
  }
  return points.filter(({ takenAtMs }) => reachableTimes.has(takenAtMs));
}

export async function encodePoint(store: Storage, manifest: Manifest): Promise<Buffer> {
  const files = await Promise.all(manifest.files.map(({ name }) => store.get(filePathOf(manifest.id, name))));
  const writer = gzip.begin();
  await writer.write(Buffer.from(JSON.stringify(manifest)));
  const header = await writer.end();
  const length = Buffer.alloc(lengthPrefixBytes);
  length.writeUInt32BE(header.length, 0);
  return Buffer.concat([length, header, ...files.flatMap((bytes) => bytes ?? [])]);
}

/** Rejects with CORRUPT if the file is missing or invalid. */
export async function readPoint(store: Storage, { name }: RestorePoint): Promise<ChainLayer> {
  const bytes = await store.get(name);
  if (bytes === undefined) throw new RingraftError('CORRUPT', `${name} is missing`);
  let offset = lengthPrefixBytes + (bytes.length < lengthPrefixBytes ? 0 : bytes.readUInt32BE(0));
  const header = await gzip.decompress(bytes.subarray(lengthPrefixBytes, offset)).catch((cause: unknown) => {
    throw new RingraftError('CORRUPT', `${name} is damaged (invalid header)`, { cause });
  });
  const manifest = parseManifest(header, name);
  const files = new Map<string, Buffer>();
  for (const file of manifest.files) {
    files.set(file.name, bytes.subarray(offset, offset + file.bytes));
    offset += file.bytes;
  }
  return { manifest, read: async (file) => files.get(file) };
}
