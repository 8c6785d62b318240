/** The options and dependencies of an engine with value files. */
import type { Runtime } from '../../base/index.js';
import type { Engine, EngineRange, SpaceLender } from '../engine/index.js';
import type { Disk } from '../wal/index.js';

/** What the engine's user guarantees about its keys and values. */
type ValueRules = {
  /**
   * The key ranges whose values may be stored in value files. None of their values begins with the byte 0x80 or 0x81.
   */
  readonly ranges: readonly EngineRange[];
  /** Whether the key is in one of the ranges. */
  readonly isInRanges: (key: Buffer) => boolean;
  /**
   * Whether the value ends with a checksum that its readers verify. Value files add no checksum of their own to values.
   */
  readonly hasChecksum: (value: Buffer) => boolean;
};

export type ValueLimits = {
  /** Smaller values stay in the tree while it is small. */
  readonly minSeparatedBytes: number;
  /** Replaces `minSeparatedBytes` while the tree's compacted files have at least `largeTreeBytes` (`SeparationThreshold`). */
  readonly largeTreeMinSeparatedBytes: number;
  readonly largeTreeBytes: number;
  /**
   * Smaller compressible values stay in the tree. The tree compresses blocks of this size, and several values compress
   * better than one.
   */
  readonly minCompressibleBytes: number;
  /** The bounds of the target file size, which is 1/32 of the total size of all files. */
  readonly minFileBytes: number;
  readonly maxFileBytes: number;
  /**
   * The total file size that is allowed however little of it is live. Below this size, garbage collection would cost
   * more than storing the values in the tree.
   */
  readonly minTotalBytesForGc: number;
  /** How many bytes of a file are read and moved at a time. */
  readonly sliceBytes: number;
  /** The minimum pause between two surveys of live data while little is written. */
  readonly minSurveyPauseMs: number;
};

const mebibyte = 1024 * 1024;

export const defaultValueLimits: ValueLimits = {
  minSeparatedBytes: 512,
  largeTreeMinSeparatedBytes: 128,
  largeTreeBytes: 40 * mebibyte,
  minCompressibleBytes: 4096,
  minFileBytes: 4 * mebibyte,
  maxFileBytes: 64 * mebibyte,
  minTotalBytesForGc: 64 * mebibyte,
  sliceBytes: 2 * mebibyte,
  minSurveyPauseMs: 2000,
};

export type ValueFileDeps = Pick<Runtime, 'clock' | 'logger'> & {
  readonly tree: Engine;
  readonly disk: Disk;
  /** Created when the first value is written. */
  readonly directory: string;
  readonly rules: ValueRules;
  readonly limits: ValueLimits;
  /** How many files the process may have open, if that is known. */
  readonly maxDescriptors?: number | undefined;
  /** While this returns false, all values are written to the tree, where older versions can read them. */
  readonly maySeparate: () => boolean;
  /** Whether the disk has this much free space. */
  readonly hasSpaceFor: (bytes: number) => boolean;
  /** Whether the disk is full, or nearly. */
  readonly isLowOnSpace: () => boolean;
  /** Whether user writes are refused for lack of space. If absent, they never are. */
  readonly isFull?: () => boolean;
  /** Provides the space for the reclaimer's writes. If absent, they use whatever is free. */
  readonly lender?: Pick<SpaceLender, 'lend'>;
};
