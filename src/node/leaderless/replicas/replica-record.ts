/** The metadata record of a replica, which is stored with every engine batch (docs/internals/data-format.md). */
import { assert } from '../../../base/index.js';
import { ByteReader, ByteWriter } from '../crdt/bytes.js';
import { NodeClock } from '../crdt/node-clock.js';
import { DotReferences } from './dot-references.js';

export type ReplicaRecord = {
  readonly isWhole: boolean;
  readonly isDoubted: boolean;
  readonly clock: NodeClock;
  readonly mentions: DotReferences;
  /** The end of the arc within which the clock counts. Undefined on a node that has split no shard. */
  readonly arcEnd?: number | undefined;
};

const format = 1;
const [wholeFlag, doubtedFlag, mentionsFlag, arcFlag] = [1, 2, 4, 8];
const scratch = new ByteWriter();

export function encodeReplicaRecord({ isWhole, isDoubted, clock, mentions, arcEnd }: ReplicaRecord): Buffer {
  scratch.begin().u8(format);
  scratch.u8(
    (isWhole ? wholeFlag : 0) | (isDoubted ? doubtedFlag : 0) | mentionsFlag | (arcEnd === undefined ? 0 : arcFlag),
  );
  clock.write(scratch);
  mentions.write(scratch);
  if (arcEnd !== undefined) scratch.count(arcEnd);
  return scratch.finish();
}

export function decodeReplicaRecord(bytes: Buffer): ReplicaRecord {
  const reader = new ByteReader(bytes);
  assert(reader.u8() === format, 'the record of a replica has a known format');
  const flags = reader.u8();
  const clock = NodeClock.read(reader);
  const hasMentions = (flags & mentionsFlag) !== 0;
  const mentions = hasMentions ? DotReferences.read(reader) : new DotReferences();
  if (!hasMentions) mentions.forget();
  const arcEnd = (flags & arcFlag) === 0 ? undefined : reader.count();
  return { isWhole: (flags & wholeFlag) !== 0, isDoubted: (flags & doubtedFlag) !== 0, clock, mentions, arcEnd };
}
