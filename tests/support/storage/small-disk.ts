/** Whether tests can mount a small file system. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { SmallDisk } from '../../../src/tools/faults/index.js';

function canMount(): boolean {
  const path = mkdtempSync(join(tmpdir(), 'ringraft-disk-'));
  const disk = SmallDisk.mount(path, 1024 * 1024);
  disk?.unmount();
  rmSync(path, { recursive: true });
  return disk !== undefined;
}

/** For tap's option `skip`. */
export const smallDiskSkipReason = canMount()
  ? false
  : 'a small file system cannot be mounted here: that needs Linux and root';
