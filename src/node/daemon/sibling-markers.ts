/**
 * Empty marker files in the data directory of a sibling, which is an additional node of a multi-process kvd.
 *
 *   sibling   the node may be in the cluster, so it is started until it has left
 *   leaving   the node has asked to be drained, so it must be recommissioned if it is requested again
 */
import { access, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { syncDirectory } from '../../base/index.js';

export type Marker = 'sibling' | 'leaving';

/** Each change is durable when its promise resolves. */
export class SiblingMarkers {
  constructor(private readonly directory: string) {}

  has(mark: Marker): Promise<boolean> {
    return access(join(this.directory, mark)).then(
      () => true,
      () => false,
    );
  }

  async set(mark: Marker): Promise<void> {
    await writeFile(join(this.directory, mark), '');
    await syncDirectory(this.directory);
  }

  async clear(mark: Marker): Promise<void> {
    await rm(join(this.directory, mark), { force: true });
    await syncDirectory(this.directory);
  }
}
