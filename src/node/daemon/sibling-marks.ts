/**
 * Empty files in the data directory of a node that another one's kvd runs.
 *
 *   sibling   it may be in the cluster: so it is started until it has left
 *   leaving   it has asked to be drained: so it asks to take part again, should it be wanted again
 */
import { access, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { syncDirectory } from '../../base/index.js';

export type Mark = 'sibling' | 'leaving';

/** Changes are durable when they are done. */
export class SiblingMarks {
  constructor(private readonly directory: string) {}

  has(mark: Mark): Promise<boolean> {
    return access(join(this.directory, mark)).then(
      () => true,
      () => false,
    );
  }

  async set(mark: Mark): Promise<void> {
    await writeFile(join(this.directory, mark), '');
    await syncDirectory(this.directory);
  }

  async clear(mark: Mark): Promise<void> {
    await rm(join(this.directory, mark), { force: true });
    await syncDirectory(this.directory);
  }
}
