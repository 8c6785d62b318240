/**
 * A backup chain: a backup or point in time, with everything that it builds on. Each element of the chain is a layer.
 */
import { mapConcurrent, RingraftError } from '../../base/index.js';
import { maxConcurrentReads, type Storage } from '../backup-targets/index.js';
import { pointsBefore, type RestorePoint, readPoint } from './archive/restore-points.js';
import { type ChainLayer, filePathOf, type Manifest, readManifest } from './manifest.js';

export type BackupChain = {
  readonly newestLayer: ChainLayer;
  /** The id of the newest backup: `newestLayer` itself or, if that is a point, the backup that it builds on. */
  readonly backupId: string;
  /** The time of that backup. A point has no leaderless buckets, so they are from this time. */
  readonly backupTakenAtMs: number;
  readonly length: number;
  /** The total size of the backups' files. Points are small and are not counted. */
  readonly bytes: number;
  /** Yields the layers, newest first; the last one is a full backup. They are fetched lazily, with some read-ahead. */
  readonly layers: () => AsyncGenerator<ChainLayer>;
};

const readAheadLayers = 6;

export const layerOf = (store: Storage, manifest: Manifest): ChainLayer => ({
  manifest,
  read: (name) => store.get(filePathOf(manifest.id, name)),
});

async function* prefetchLayers(fetches: readonly (() => Promise<ChainLayer>)[]): AsyncGenerator<ChainLayer> {
  const pendingLayers: Promise<ChainLayer>[] = [];
  for (let index = 0; index < fetches.length; index++) {
    for (const fetch of fetches.slice(index + pendingLayers.length, index + readAheadLayers)) {
      const layer = fetch();
      // This prevents an unhandled rejection if the consumer stops before this layer.
      layer.catch(() => {});
      pendingLayers.push(layer);
    }
    yield await (pendingLayers.shift() as Promise<ChainLayer>);
  }
}

const chainOf = (
  newestLayer: ChainLayer,
  olderLayers: readonly (() => Promise<ChainLayer>)[],
  manifests: readonly Manifest[],
): BackupChain => ({
  newestLayer,
  backupId: (manifests[0] as Manifest).id,
  backupTakenAtMs: (manifests[0] as Manifest).takenAtMs,
  length: 1 + olderLayers.length,
  bytes: manifests.reduce((sum, { files }) => files.reduce((bytes, file) => bytes + file.bytes, sum), 0),
  layers: () => prefetchLayers([async () => newestLayer, ...olderLayers]),
});

/** Returns the manifests of a backup's bases. Throws CORRUPT if one is missing. */
async function readBaseManifests(store: Storage, { id, bases = [] }: Manifest): Promise<readonly Manifest[]> {
  return mapConcurrent(bases, maxConcurrentReads, async (base) => {
    const manifest = await readManifest(store, base);
    if (manifest !== undefined) return manifest;
    throw new RingraftError('CORRUPT', `backup ${id} builds on ${base}, which is missing`);
  });
}

export async function openChain(store: Storage, manifest: Manifest): Promise<BackupChain> {
  const baseManifests = await readBaseManifests(store, manifest);
  const layers = baseManifests.map((baseManifest) => async () => layerOf(store, baseManifest));
  return chainOf(layerOf(store, manifest), layers, [manifest, ...baseManifests]);
}

/**
 * Opens the chain of a point. `points` are all points on the same backup. Returns undefined if that backup has no
 * manifest.
 */
export async function openPoint(
  store: Storage,
  point: RestorePoint,
  points: readonly RestorePoint[],
): Promise<BackupChain | undefined> {
  const backup = await readManifest(store, point.backup);
  if (backup === undefined) return undefined;
  const olderPoints = pointsBefore(point, points, backup);
  const manifests = [backup, ...(await readBaseManifests(store, backup))];
  const layers = [
    ...olderPoints.map((olderPoint) => () => readPoint(store, olderPoint)),
    ...manifests.map((manifest) => async () => layerOf(store, manifest)),
  ];
  return chainOf(await readPoint(store, point), layers, manifests);
}
