/** The metadata record of a replica, which is stored with every engine batch (docs/internals/data-format.md). */
import { assert, ByteWriter } from '../../../base/index.js';
import { NodeClock } from '../crdt/node-clock.js';
import { recordReaderOf } from '../crdt/record-reader.js';
import { DotReferences } from './dot-references.js';

export type ReplicaRecord = {
  readonly isComplete: boolean;
  readonly isDamaged: boolean;
  readonly clock: NodeClock;
  readonly dotReferences: DotReferences;
  /** The end of the arc within which the clock counts. Undefined on a node that has split no shard. */
  readonly arcEnd?: number | undefined;
};

const format = 1;
const [completeFlag, damagedFlag, referencesFlag, arcFlag] = [1, 2, 4, 8];
const scratch = new ByteWriter();

export function encodeReplicaRecord({ isComplete, isDamaged, clock, dotReferences, arcEnd }: ReplicaRecord): Buffer {
  scratch.reset().u8(format);
  scratch.u8(
    (isComplete ? completeFlag : 0) |
      (isDamaged ? damagedFlag : 0) |
      referencesFlag |
      (arcEnd === undefined ? 0 : arcFlag),
  );
  clock.write(scratch);
  dotReferences.write(scratch);
  if (arcEnd !== undefined) scratch.varint(arcEnd);
  return scratch.finish();
}

export function decodeReplicaRecord(bytes: Buffer): ReplicaRecord {
  const reader = recordReaderOf(bytes);
  assert(reader.u8() === format, 'the record of a replica has a known format');
  const flags = reader.u8();
  const clock = NodeClock.read(reader);
  const hasReferences = (flags & referencesFlag) !== 0;
  const dotReferences = hasReferences ? DotReferences.read(reader) : new DotReferences();
  if (!hasReferences) dotReferences.markIncomplete();
  const arcEnd = (flags & arcFlag) === 0 ? undefined : reader.varint();
  return {
    isComplete: (flags & completeFlag) !== 0,
    isDamaged: (flags & damagedFlag) !== 0,
    clock,
    dotReferences,
    arcEnd,
  };
}
