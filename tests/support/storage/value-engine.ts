/** A real engine with value files in a directory, for tests. Any key may have its value stored separately. */
import { join } from 'node:path';
import { systemClock } from '../../../src/base/index.js';
import { openEngine } from '../../../src/storage/engine/index.js';
import {
  defaultValueLimits,
  type ValueFileDeps,
  ValueSeparatingEngine,
} from '../../../src/storage/value-files/index.js';
import { nodeDisk } from '../../../src/storage/wal/index.js';
import { silentLogger } from '../silent-logger.js';
import { fullKeyRange } from './engine-calls.js';

const recordTag = 0x76;

export const valueEngine = (directory: string, deps: Partial<ValueFileDeps> = {}): ValueSeparatingEngine =>
  new ValueSeparatingEngine({
    tree: openEngine('classic-level', directory),
    disk: nodeDisk(),
    directory: join(directory, 'values'),
    clock: systemClock,
    logger: silentLogger,
    rules: { ranges: [fullKeyRange], isInRanges: (key) => key[0] !== recordTag, hasChecksum: () => true },
    limits: defaultValueLimits,
    maySeparate: () => true,
    hasSpaceFor: () => true,
    isLowOnSpace: () => false,
    ...deps,
  });
