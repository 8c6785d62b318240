/**
 * Empty marker files in the data directory of a sibling, which is an additional node of a multi-process kvd.
 *
 *   sibling   the node may be in the cluster, so it is started until it has left
 *   leaving   the node has asked to be drained, so it must be recommissioned if it is requested again
 */
import { access, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { syncDirectory } from '../../../base/index.js';

export type SiblingMarker = 'sibling' | 'leaving';

/** Each change is durable when its promise resolves. */
export class SiblingMarkers {
  constructor(private readonly directory: string) {}

  has(marker: SiblingMarker): Promise<boolean> {
    return access(join(this.directory, marker)).then(
      () => true,
      () => false,
    );
  }

  async set(marker: SiblingMarker): Promise<void> {
    await writeFile(join(this.directory, marker), '');
    await syncDirectory(this.directory);
  }

  async clear(marker: SiblingMarker): Promise<void> {
    await rm(join(this.directory, marker), { force: true });
    await syncDirectory(this.directory);
  }
}
