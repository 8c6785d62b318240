/**
 * Checks that every file that a continuous archive's next restore point builds on still exists. Each check lists the
 * archive's current backup and, round-robin, one of that backup's bases, so its cost does not grow with the chain.
 */
import { isRingraftError, mapConcurrent, RingraftError } from '../../../base/index.js';
import { maxConcurrentReads, type Storage } from '../../backup-targets/index.js';
import { Catalog } from '../catalog.js';
import type { Manifest } from '../manifest.js';
import { verifyLayer } from '../verify.js';
import { pointsBefore, pointsIn, type RestorePoint, readPoint } from './restore-points.js';

export class ArchiveVerifier {
  /** The sizes of the points that this process has written or verified, by file name. */
  private sizes = new Map<string, number | undefined>();
  private nextBaseIndex = 0;

  constructor(private readonly store: Storage) {}

  recordWritten(name: string, bytes: number): void {
    this.sizes.set(name, bytes);
  }

  /**
   * Returns a description of the first fault found, or undefined. `lastPointMs` is the time of the last point, or of the
   * backup if it has none. Rejects if the storage fails.
   */
  async findChainProblem(backup: Manifest, lastPointMs: number): Promise<string | undefined> {
    const catalog = await Catalog.open(this.store, backup.id);
    try {
      await this.verifyRestorePoints(catalog, backup, lastPointMs);
    } catch (error) {
      if (isRingraftError(error, 'CORRUPT')) return error.message;
      throw error;
    }
    return (await catalog.validateBackup(backup.id)) ?? this.validateNextBase(backup);
  }

  private async validateNextBase({ bases = [] }: Manifest): Promise<string | undefined> {
    const id = bases[this.nextBaseIndex++ % Math.max(1, bases.length)];
    return id === undefined ? undefined : (await Catalog.open(this.store, id)).validateBackup(id);
  }

  private async verifyRestorePoints(
    { fileNames, sizes }: Catalog,
    backup: Manifest,
    lastPointMs: number,
  ): Promise<void> {
    if (lastPointMs === backup.takenAtMs) return;
    const points = pointsIn(fileNames);
    const lastPoint = points.find(({ takenAtMs }) => takenAtMs === lastPointMs);
    if (lastPoint === undefined) {
      throw new RingraftError(
        'CORRUPT',
        `restore point ${new Date(lastPointMs).toISOString()} of backup ${backup.id} is missing`,
      );
    }
    const requiredPoints = [lastPoint, ...pointsBefore(lastPoint, points, backup)];
    const isVerified = ({ name }: RestorePoint): boolean =>
      this.sizes.has(name) && (sizes.get(name) === undefined || sizes.get(name) === this.sizes.get(name));
    await mapConcurrent(
      requiredPoints.filter((point) => !isVerified(point)),
      maxConcurrentReads,
      async (point) => {
        const [badFile] = await verifyLayer(await readPoint(this.store, point));
        if (badFile !== undefined) throw new RingraftError('CORRUPT', `${point.name} is damaged (checksum mismatch)`);
      },
    );
    this.sizes = new Map(requiredPoints.map(({ name }) => [name, sizes.get(name)]));
  }
}
