/**
 * Checks that every file that a continuous archive's next recovery point builds on still exists. Each check lists the
 * archive's current backup and, round-robin, one of that backup's bases, so its cost does not grow with the chain.
 */
import { isRingraftError, RingraftError } from '../../base/index.js';
import type { Storage } from '../backup-targets/index.js';
import { Catalog } from './catalog.js';
import { inOrder } from './in-order.js';
import type { Manifest } from './manifest.js';
import { type Point, pointsBefore, pointsIn, readPoint } from './points.js';
import { verifyLayer } from './verify.js';

export class ArchiveCheck {
  /** The sizes of the points that this process has written or verified, by file name. */
  private sizes = new Map<string, number | undefined>();
  private turn = 0;

  constructor(private readonly store: Storage) {}

  noteWritten(name: string, bytes: number): void {
    this.sizes.set(name, bytes);
  }

  /**
   * Returns a description of the first fault found, or undefined. `lastMs` is the time of the last point, or of the
   * backup if it has none. Rejects if the storage fails.
   */
  async faultBelow(backup: Manifest, lastMs: number): Promise<string | undefined> {
    const catalog = await Catalog.open(this.store, backup.id);
    try {
      await this.checkPoints(catalog, backup, lastMs);
    } catch (error) {
      if (isRingraftError(error, 'CORRUPT')) return error.message;
      throw error;
    }
    return (await catalog.faultInLink(backup.id)) ?? this.faultInNextBase(backup);
  }

  private async faultInNextBase({ bases = [] }: Manifest): Promise<string | undefined> {
    const id = bases[this.turn++ % Math.max(1, bases.length)];
    return id === undefined ? undefined : (await Catalog.open(this.store, id)).faultInLink(id);
  }

  private async checkPoints({ names, sizes }: Catalog, backup: Manifest, lastMs: number): Promise<void> {
    if (lastMs === backup.takenAtMs) return;
    const points = pointsIn(names);
    const last = points.find(({ takenAtMs }) => takenAtMs === lastMs);
    if (last === undefined) {
      throw new RingraftError(
        'CORRUPT',
        `restore point ${new Date(lastMs).toISOString()} of backup ${backup.id} is missing`,
      );
    }
    const needed = [last, ...pointsBefore(last, points, backup)];
    const isKnown = ({ name }: Point): boolean =>
      this.sizes.has(name) && (sizes.get(name) === undefined || sizes.get(name) === this.sizes.get(name));
    await inOrder(
      needed.filter((point) => !isKnown(point)),
      async (point) => {
        const [wrong] = await verifyLayer(await readPoint(this.store, point));
        if (wrong !== undefined) throw new RingraftError('CORRUPT', `${point.name} is damaged (checksum mismatch)`);
      },
    );
    this.sizes = new Map(needed.map(({ name }) => [name, sizes.get(name)]));
  }
}
