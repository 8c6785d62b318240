/** The metadata record of a replica, which is stored with every engine batch (docs/data-format.md). */
import { assert } from '../../../base/index.js';
import { ByteReader, ByteWriter } from '../crdt/bytes.js';
import { NodeClock } from '../crdt/node-clock.js';
import { DotReferences } from './dot-references.js';

export type ReplicaRecord = {
  readonly isWhole: boolean;
  readonly isDoubted: boolean;
  readonly clock: NodeClock;
  readonly mentions: DotReferences;
};

const format = 1;
const [wholeFlag, doubtedFlag, mentionsFlag] = [1, 2, 4];
const scratch = new ByteWriter();

export function encodeReplicaRecord({ isWhole, isDoubted, clock, mentions }: ReplicaRecord): Buffer {
  scratch.begin().u8(format);
  scratch.u8((isWhole ? wholeFlag : 0) | (isDoubted ? doubtedFlag : 0) | mentionsFlag);
  clock.write(scratch);
  mentions.write(scratch);
  return scratch.finish();
}

export function decodeReplicaRecord(bytes: Buffer): ReplicaRecord {
  const reader = new ByteReader(bytes);
  assert(reader.u8() === format, 'the record of a copy has a known format');
  const flags = reader.u8();
  const clock = NodeClock.read(reader);
  const hasMentions = (flags & mentionsFlag) !== 0;
  const mentions = hasMentions ? DotReferences.read(reader) : new DotReferences();
  if (!hasMentions) mentions.forget();
  return { isWhole: (flags & wholeFlag) !== 0, isDoubted: (flags & doubtedFlag) !== 0, clock, mentions };
}
