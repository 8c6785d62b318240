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
  supports,
} from '../../../base/index.js';
import { type Configuration, decodeConfiguration, encodeConfiguration } from '../../../raft/index.js';
import type { Arc } from '../records/keys.js';
import { writeU48 } from '../records/numbers.js';

/** Like version 3, with the feature level after the version byte. Written from the second feature level on. */
const positionWithLevelByte = 4;
/** The same layout as version 2. From this version on, an outcome record may cover many entries. */
const positionVersion = 3;
/** The version from before session time existed. */
const positionWithoutSessionTime = 1;
const numbersBytes = 30;
const oldNumbersBytes = 24;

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
  const start = supports(record.featureLevel, 'levelInRecords') ? 2 : 1;
  const bytes = Buffer.allocUnsafe(start + numbersBytes + configuration.length);
  bytes[0] = start === 1 ? positionVersion : positionWithLevelByte;
  if (start === 2) bytes[1] = record.featureLevel;
  writeU48(bytes, record.appliedIndex, start);
  writeU48(bytes, record.appliedTerm, start + 6);
  writeU48(bytes, record.revision, start + 12);
  writeU48(bytes, record.timeMs, start + 18);
  writeU48(bytes, record.sessionTimeMs, start + 24);
  configuration.copy(bytes, start + numbersBytes);
  return bytes;
}

export function decodePosition(shardId: ShardId, bytes: Buffer): PositionRecord {
  const version = bytes[0] as number;
  const isOld = version === positionWithoutSessionTime;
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
    sessionTimeMs: bytes.readUIntBE(start + (isOld ? 18 : 24), 6),
    configuration: decodeConfiguration(bytes.subarray(start + (isOld ? oldNumbersBytes : numbersBytes))),
  };
}

/** Sorted u16s: either the bucket ids, or a 0 (which is no id) followed by the first and last id of each range. */
export function encodeDroppedBuckets(dropped: IdRanges<BucketId>, featureLevel: number): Buffer {
  const numbers = supports(featureLevel, 'bucketIdRanges') ? [0, ...dropped.ranges.flat()] : [...dropped];
  const bytes = Buffer.alloc(2 * numbers.length);
  for (const [at, number] of numbers.entries()) bytes.writeUInt16BE(number, 2 * at);
  return bytes;
}

export function decodeDroppedBuckets(bytes: Buffer): IdRanges<BucketId> {
  const numbers = Array.from({ length: bytes.length / 2 }, (_, at) => bytes.readUInt16BE(2 * at) as BucketId);
  if (numbers[0] !== 0) return IdRanges.of(numbers);
  const ranges: IdRange[] = [];
  for (let at = 1; at < numbers.length; at += 2) ranges.push([numbers[at] as number, numbers[at + 1] as number]);
  return new IdRanges(ranges);
}

/** The stored arc of a shard that was split or created by a split. */
export type KeptArc = Arc & {
  /** Until this session time, clients' acknowledgements do not release their outcomes. */
  readonly keepsOutcomesUntilMs: number;
};

/** u48s: start, end, `keepsOutcomesUntilMs`. */
export function encodeKeptArc({ start, end, keepsOutcomesUntilMs }: KeptArc): Buffer {
  const bytes = Buffer.allocUnsafe(18);
  writeU48(bytes, keepsOutcomesUntilMs, writeU48(bytes, end, writeU48(bytes, start, 0)));
  return bytes;
}

export const decodeKeptArc = (bytes: Buffer): KeptArc => ({
  start: bytes.readUIntBE(0, 6),
  end: bytes.readUIntBE(6, 6),
  keepsOutcomesUntilMs: bytes.readUIntBE(12, 6),
});
