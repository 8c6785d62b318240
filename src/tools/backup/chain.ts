/**
 * A backup chain: a backup or point in time, with everything that it builds on. Each element of the chain is a layer.
 */
import { RingraftError } from '../../base/index.js';
import type { Storage } from '../backup-targets/index.js';
import { inOrder } from './in-order.js';
import { fileOf, type Layer, type Manifest, readManifest } from './manifest.js';
import { type Point, pointsBefore, readPoint } from './points.js';

export type Chain = {
  readonly newest: Layer;
  /** The id of the newest backup: `newest` itself or, if that is a point, the backup that it builds on. */
  readonly backup: string;
  readonly length: number;
  /** The total size of the backups' files. Points are small and are not counted. */
  readonly bytes: number;
  /** Yields the layers, newest first; the last one is a full backup. They are fetched lazily, with some read-ahead. */
  readonly layers: () => AsyncGenerator<Layer>;
};

const readAhead = 6;

export const layerOf = (store: Storage, manifest: Manifest): Layer => ({
  manifest,
  read: (name) => store.get(fileOf(manifest.id, name)),
});

async function* inTurn(fetches: readonly (() => Promise<Layer>)[]): AsyncGenerator<Layer> {
  const fetched: Promise<Layer>[] = [];
  for (let at = 0; at < fetches.length; at++) {
    for (const fetch of fetches.slice(at + fetched.length, at + readAhead)) {
      const layer = fetch();
      // This prevents an unhandled rejection if the consumer stops before this layer.
      layer.catch(() => {});
      fetched.push(layer);
    }
    yield await (fetched.shift() as Promise<Layer>);
  }
}

const chainOf = (newest: Layer, older: readonly (() => Promise<Layer>)[], manifests: readonly Manifest[]): Chain => ({
  newest,
  backup: (manifests[0] as Manifest).id,
  length: 1 + older.length,
  bytes: manifests.reduce((sum, { files }) => files.reduce((bytes, file) => bytes + file.bytes, sum), 0),
  layers: () => inTurn([async () => newest, ...older]),
});

/** Returns the manifests of a backup's bases. Throws CORRUPT if one is missing. */
async function olderThan(store: Storage, { id, bases = [] }: Manifest): Promise<readonly Manifest[]> {
  return inOrder(bases, async (base) => {
    const manifest = await readManifest(store, base);
    if (manifest !== undefined) return manifest;
    throw new RingraftError('CORRUPT', `backup ${id} builds on ${base}, which is missing`);
  });
}

export async function openChain(store: Storage, manifest: Manifest): Promise<Chain> {
  const older = await olderThan(store, manifest);
  const layers = older.map((one) => async () => layerOf(store, one));
  return chainOf(layerOf(store, manifest), layers, [manifest, ...older]);
}

/**
 * Opens the chain of a point. `points` are all points on the same backup. Returns undefined if that backup has no
 * manifest.
 */
export async function openPoint(store: Storage, point: Point, points: readonly Point[]): Promise<Chain | undefined> {
  const backup = await readManifest(store, point.backup);
  if (backup === undefined) return undefined;
  const older = pointsBefore(point, points, backup);
  const manifests = [backup, ...(await olderThan(store, backup))];
  const layers = [
    ...older.map((one) => () => readPoint(store, one)),
    ...manifests.map((manifest) => async () => layerOf(store, manifest)),
  ];
  return chainOf(await readPoint(store, point), layers, manifests);
}
