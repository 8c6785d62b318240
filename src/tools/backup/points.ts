/**
 * The files for point-in-time recovery. A restore point ("point") holds the changes of a few seconds, as one file in
 * the directory of the backup that it builds on. Its name has its time and the interval since the previous point, so a
 * listing is enough to find a time or a gap.
 *
 *   name = BACKUP/point-TIME-MILLISECONDS
 *   file = length:u32, the gzipped manifest, then the files that it names, concatenated
 */
import { RingraftError } from '../../base/index.js';
import type { Sizes, Storage } from '../backup-targets/index.js';
import { gzip } from './gzip.js';
import { fileOf, type Layer, type Manifest, manifestIn } from './manifest.js';

export type Point = {
  readonly name: string;
  /** The id of the backup that the point builds on. */
  readonly backup: string;
  readonly takenAtMs: number;
  /** The time of the previous point or, for the first point, of the backup. */
  readonly afterMs: number;
};

const pattern = /^(.+)\/point-(\d{4}-\d\d-\d\dT)(\d\d)-(\d\d)-(\d\d\.\d{3}Z)-(\d+)$/;
const lengthBytes = 4;

/** Colons are replaced, because some file systems do not allow them. */
export const timeInName = (timeMs: number): string => new Date(timeMs).toISOString().replaceAll(':', '-');

export const pointName = ({ backup, takenAtMs, afterMs }: Omit<Point, 'name'>): string =>
  `${backup}/point-${timeInName(takenAtMs)}-${takenAtMs - afterMs}`;

/** Returns the points in a listing, oldest first. */
export const pointsIn = (names: readonly string[]): readonly Point[] =>
  names
    .flatMap((name): Point | readonly Point[] => {
      const [, backup, day, hour, minute, second, sinceMs] = pattern.exec(name) ?? [];
      if (backup === undefined) return [];
      const takenAtMs = Date.parse(`${day}${hour}:${minute}:${second}`);
      return { name, backup, takenAtMs, afterMs: takenAtMs - Number(sinceMs) };
    })
    .sort((one, other) => one.takenAtMs - other.takenAtMs);

/**
 * Returns the points that `point` builds on, newest first. `points` are all points on its backup. Throws CORRUPT if one
 * is missing.
 */
export function pointsBefore(point: Point, points: readonly Point[], backup: Manifest): readonly Point[] {
  const byTime = new Map(points.map((one) => [one.takenAtMs, one]));
  const older: Point[] = [];
  for (let { afterMs } = point; afterMs !== backup.takenAtMs; ) {
    const before = byTime.get(afterMs);
    if (before === undefined || before.afterMs >= afterMs) {
      const time = new Date(afterMs).toISOString();
      throw new RingraftError('CORRUPT', `${point.name} builds on restore point ${time}, which is missing`);
    }
    older.push(before);
    afterMs = before.afterMs;
  }
  return older;
}

/** Returns the points whose chain back to the backup has no missing or empty file. No file is read. */
export function reachablePoints(points: readonly Point[], backup: Manifest, sizes: Sizes): readonly Point[] {
  const reached = new Set([backup.takenAtMs]);
  for (const { name, afterMs, takenAtMs } of points) {
    if (reached.has(afterMs) && sizes.get(name) !== 0) reached.add(takenAtMs);
  }
  return points.filter(({ takenAtMs }) => reached.has(takenAtMs));
}

export async function encodePoint(store: Storage, manifest: Manifest): Promise<Buffer> {
  const files = await Promise.all(manifest.files.map(({ name }) => store.get(fileOf(manifest.id, name))));
  const writer = gzip.begin();
  await writer.write(Buffer.from(JSON.stringify(manifest)));
  const head = await writer.end();
  const length = Buffer.alloc(lengthBytes);
  length.writeUInt32BE(head.length, 0);
  return Buffer.concat([length, head, ...files.flatMap((bytes) => bytes ?? [])]);
}

/** Rejects with CORRUPT if the file is missing or invalid. */
export async function readPoint(store: Storage, { name }: Point): Promise<Layer> {
  const bytes = await store.get(name);
  if (bytes === undefined) throw new RingraftError('CORRUPT', `${name} is missing`);
  let at = lengthBytes + (bytes.length < lengthBytes ? 0 : bytes.readUInt32BE(0));
  const head = await gzip.decompress(bytes.subarray(lengthBytes, at)).catch((cause: unknown) => {
    throw new RingraftError('CORRUPT', `${name} is damaged (invalid header)`, { cause });
  });
  const manifest = manifestIn(head, name);
  const files = new Map<string, Buffer>();
  for (const file of manifest.files) {
    files.set(file.name, bytes.subarray(at, at + file.bytes));
    at += file.bytes;
  }
  return { manifest, read: async (file) => files.get(file) };
}
