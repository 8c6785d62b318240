/**
 * The formats of a shard's basic records (docs/internals/data-format.md): its applied position, its arc, and the
 * buckets that it has dropped.
 */
import {
  type BucketId,
  firstFeatureLevel,
  type IdRange,
  IdRanges,
  RingraftError,
  type ShardId,
} from '../../../base/index.js';
import { type Configuration, decodeConfiguration, encodeConfiguration } from '../../../raft/index.js';
import { followsRule } from '../formats/entry-rules.js';
import type { Arc } from '../records/keys.js';
import { writeU48 } from '../records/numbers.js';

/** Like version 3, with the feature level after the version byte. Written from the second feature level on. */
const positionWithLevelByte = 4;
/** The same layout as version 2. From this version on, an outcome record may cover many entries. */
const positionVersion = 3;
/** The version from before session time existed. */
const positionWithoutSessionTime = 1;
const fixedFieldsBytes = 30;
const version1FixedFieldsBytes = 24;

export type PositionRecord = {
  readonly featureLevel: number;
  readonly appliedIndex: number;
  readonly appliedTerm: number;
  readonly revision: number;
  readonly timeMs: number;
  readonly sessionTimeMs: number;
  readonly configuration: Configuration;
};

/** version:u8 [feature level:u8], then u48s: index, term, revision, log time, session time; then the configuration. */
export function encodePosition(record: PositionRecord): Buffer {
  const configuration = encodeConfiguration(record.configuration);
  const start = followsRule(record.featureLevel, 'levelInRecords') ? 2 : 1;
  const bytes = Buffer.allocUnsafe(start + fixedFieldsBytes + configuration.length);
  bytes[0] = start === 1 ? positionVersion : positionWithLevelByte;
  if (start === 2) bytes[1] = record.featureLevel;
  writeU48(bytes, record.appliedIndex, start);
  writeU48(bytes, record.appliedTerm, start + 6);
  writeU48(bytes, record.revision, start + 12);
  writeU48(bytes, record.timeMs, start + 18);
  writeU48(bytes, record.sessionTimeMs, start + 24);
  configuration.copy(bytes, start + fixedFieldsBytes);
  return bytes;
}

export function decodePosition(shardId: ShardId, bytes: Buffer): PositionRecord {
  const version = bytes[0] as number;
  const lacksSessionTime = version === positionWithoutSessionTime;
  if (version < positionWithoutSessionTime || version > positionWithLevelByte) {
    throw new RingraftError(
      'CORRUPT',
      `shard ${shardId}: its position record has the unknown format ${version}. If a newer kvd has run on this data directory, start that version; otherwise the record is damaged`,
    );
  }
  const start = version === positionWithLevelByte ? 2 : 1;
  return {
    featureLevel: start === 2 ? (bytes[1] as number) : firstFeatureLevel,
    appliedIndex: bytes.readUIntBE(start, 6),
    appliedTerm: bytes.readUIntBE(start + 6, 6),
    revision: bytes.readUIntBE(start + 12, 6),
    timeMs: bytes.readUIntBE(start + 18, 6),
    // In the old version, sessions were timed by log time.
    sessionTimeMs: bytes.readUIntBE(start + (lacksSessionTime ? 18 : 24), 6),
    configuration: decodeConfiguration(
      bytes.subarray(start + (lacksSessionTime ? version1FixedFieldsBytes : fixedFieldsBytes)),
    ),
  };
}

/** Sorted u16s: either the bucket ids, or a 0 (which is no id) followed by the first and last id of each range. */
export function encodeDroppedBuckets(droppedBuckets: IdRanges<BucketId>, featureLevel: number): Buffer {
  const numbers = followsRule(featureLevel, 'bucketIdRanges')
    ? [0, ...droppedBuckets.ranges.flat()]
    : [...droppedBuckets];
  const bytes = Buffer.alloc(2 * numbers.length);
  for (const [i, number] of numbers.entries()) bytes.writeUInt16BE(number, 2 * i);
  return bytes;
}

export function decodeDroppedBuckets(bytes: Buffer): IdRanges<BucketId> {
  const numbers = Array.from({ length: bytes.length / 2 }, (_, i) => bytes.readUInt16BE(2 * i) as BucketId);
  if (numbers[0] !== 0) return IdRanges.of(numbers);
  const ranges: IdRange[] = [];
  for (let i = 1; i < numbers.length; i += 2) ranges.push([numbers[i] as number, numbers[i + 1] as number]);
  return new IdRanges(ranges);
}

/** The stored arc of a shard that was split or created by a split. */
export type StoredArc = Arc & {
  /** Until this session time, clients' acknowledgements do not release their outcomes. */
  readonly keepsOutcomesUntilMs: number;
  /** The slot of session time of each recent split that has begun an epoch of parked sessions. */
  readonly splitSlots?: readonly number[];
};

const arcBytes = 18;

/** u48s: start, end, `keepsOutcomesUntilMs`; then `splitSlots` as u32s. */
export function encodeStoredArc({ start, end, keepsOutcomesUntilMs, splitSlots = [] }: StoredArc): Buffer {
  const bytes = Buffer.allocUnsafe(arcBytes + 4 * splitSlots.length);
  writeU48(bytes, keepsOutcomesUntilMs, writeU48(bytes, end, writeU48(bytes, start, 0)));
  for (const [i, slot] of splitSlots.entries()) bytes.writeUInt32BE(slot, arcBytes + 4 * i);
  return bytes;
}

export const decodeStoredArc = (bytes: Buffer): StoredArc => ({
  start: bytes.readUIntBE(0, 6),
  end: bytes.readUIntBE(6, 6),
  keepsOutcomesUntilMs: bytes.readUIntBE(12, 6),
  splitSlots: Array.from({ length: (bytes.length - arcBytes) / 4 }, (_, i) => bytes.readUInt32BE(arcBytes + 4 * i)),
});
