/** What an engine with value files is given. */
import type { Clock, Logger } from '../../base/index.js';
import type { Engine, EngineRange, SpaceLender } from '../engine/index.js';
import type { Disk } from '../wal/index.js';
import type { Compression } from './compression.js';

/** What the user of the engine knows of its keys and values. */
export type ValueRules = {
  /** All keys whose values may lie in files. None of their values begins with the byte 0x80 or 0x81. */
  readonly ranges: readonly EngineRange[];
  /** Whether the key is in one of the ranges. */
  readonly isInRanges: (key: Buffer) => boolean;
  /** Whether the value ends with a checksum that its readers compare: the files have none for values. */
  readonly hasChecksum: (value: Buffer) => boolean;
};

export type ValueLimits = {
  /** Smaller values stay in the tree. */
  readonly minValueBytes: number;
  /** The same of values that compress. The tree compresses blocks of this size, and several values compress better than one. */
  readonly minCompressibleBytes: number;
  /** A file has a 32nd of all, within these. */
  readonly minFileBytes: number;
  readonly maxFileBytes: number;
  /** Files may have so much together, however little is live. To move values about in less costs more than the tree would. */
  readonly slackBytes: number;
  /** Of a file, read and moved at a time. */
  readonly sliceBytes: number;
  /** Between two looks at what is live, while little is written. */
  readonly minSurveyRestMs: number;
};

const mebibyte = 1024 * 1024;

export const usualValueLimits: ValueLimits = {
  minValueBytes: 512,
  minCompressibleBytes: 4096,
  minFileBytes: 4 * mebibyte,
  maxFileBytes: 64 * mebibyte,
  slackBytes: 64 * mebibyte,
  sliceBytes: 2 * mebibyte,
  minSurveyRestMs: 2000,
};

export type ValueFileParts = {
  readonly tree: Engine;
  readonly disk: Disk;
  /** Made when the first value is written. */
  readonly directory: string;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly rules: ValueRules;
  readonly limits: ValueLimits;
  readonly compression: Compression;
  /** False: all that is written stays in the tree, where older versions read it. */
  readonly maySeparate: () => boolean;
  /** Whether the disk takes so many bytes more. */
  readonly hasRoomFor: (bytes: number) => boolean;
  /** Whether the disk is full, or nearly. */
  readonly isShortOfRoom: () => boolean;
  /** Whether writes of users are refused for lack of space. Absent: never. */
  readonly isFull?: () => boolean;
  /** Provides the space for the reclaimer's writes. Absent: they use what is free. */
  readonly lender?: Pick<SpaceLender, 'lend'>;
};
