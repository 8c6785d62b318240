/** A backup, or a point in time, with all that it builds on. */
import { RingraftError } from '../base/index.js';
import type { Storage } from '../storage/index.js';
import { fileOf, type Manifest, readManifest, readManifests } from './manifest.js';
import { type Point, readPoint } from './points.js';

export type Layer = {
  readonly manifest: Manifest;
  /** A file that the manifest names; undefined: it is not there. */
  readonly read: (name: string) => Promise<Buffer | undefined>;
};

export type Chain = {
  readonly newest: Layer;
  readonly length: number;
  /** Bytes of the files of all backups; points in time are small. */
  readonly bytes: number;
  /** The newest first; the last one has everything itself. Each is read when it is its turn, or a little before. */
  readonly layers: () => AsyncGenerator<Layer>;
};

const readAhead = 6;

const layerOf = (store: Storage, manifest: Manifest): Layer => ({
  manifest,
  read: (name) => store.get(fileOf(manifest.id, name)),
});

async function* inTurn(fetches: readonly (() => Promise<Layer>)[]): AsyncGenerator<Layer> {
  const fetched: Promise<Layer>[] = [];
  for (let at = 0; at < fetches.length; at++) {
    for (const fetch of fetches.slice(at + fetched.length, at + readAhead)) {
      const layer = fetch();
      // Nobody may come to ask.
      layer.catch(() => {});
      fetched.push(layer);
    }
    yield await (fetched.shift() as Promise<Layer>);
  }
}

const chainOf = (newest: Layer, older: readonly (() => Promise<Layer>)[], manifests: readonly Manifest[]): Chain => ({
  newest,
  length: 1 + older.length,
  bytes: manifests.reduce((sum, { files }) => files.reduce((bytes, file) => bytes + file.bytes, sum), 0),
  layers: () => inTurn([async () => newest, ...older]),
});

/** Those that a backup builds on. Throws CORRUPT where one of them is not there. */
async function olderThan(store: Storage, { id, bases = [] }: Manifest): Promise<readonly Manifest[]> {
  return (await readManifests(store, bases)).map((base) => {
    if (base.manifest !== undefined) return base.manifest;
    throw new RingraftError('CORRUPT', `backup ${id} builds on ${base.id}, which is not there`);
  });
}

export async function openChain(store: Storage, manifest: Manifest): Promise<Chain> {
  const older = await olderThan(store, manifest);
  const layers = older.map((one) => async () => layerOf(store, one));
  return chainOf(layerOf(store, manifest), layers, [manifest, ...older]);
}

/** `points`: all that stand on the same backup. undefined: that one is not there, or not whole. */
export async function openPoint(store: Storage, point: Point, points: readonly Point[]): Promise<Chain | undefined> {
  const backup = await readManifest(store, point.backup);
  if (backup === undefined) return undefined;
  const byTime = new Map(points.map((one) => [one.takenAtMs, one]));
  const older: Point[] = [];
  for (let { afterMs } = point; afterMs !== backup.takenAtMs; ) {
    const before = byTime.get(afterMs);
    if (before === undefined || before.afterMs >= afterMs) {
      throw new RingraftError(
        'CORRUPT',
        `${point.name} builds on ${new Date(afterMs).toISOString()}, which is not there`,
      );
    }
    older.push(before);
    afterMs = before.afterMs;
  }
  const manifests = [backup, ...(await olderThan(store, backup))];
  const layers = [
    ...older.map((one) => () => readPoint(store, one)),
    ...manifests.map((manifest) => async () => layerOf(store, manifest)),
  ];
  return chainOf(await readPoint(store, point), layers, manifests);
}
