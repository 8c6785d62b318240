/** The node settings that a seed draws. */
import type { ClusterSettings } from '../../src/protocol/wire/index.js';
import type { ValueLimits } from '../../src/storage/value-files/index.js';
import { retentionLimits, snapshotDelayMsOf, trimLimits } from './world/retention.js';
import type { SimNodeSettings } from './world/sim-node.js';
import type { SimWorld } from './world/world.js';

/** Clocks may drift by 10 % either way. Every lease is shorter than the vote hold by more than that. */
const timingChoices = [
  { electionTimeoutMs: 1000, heartbeatIntervalMs: 50, voteHoldMs: 150, leaseMs: 110 },
  { electionTimeoutMs: 400, heartbeatIntervalMs: 90, voteHoldMs: 200, leaseMs: 150 },
  { electionTimeoutMs: 600, heartbeatIntervalMs: 250, voteHoldMs: 600, leaseMs: 450 },
] as const;

/** The sizes, in bytes, from which a seed picks. */
type SizeChoices = Readonly<Record<'retention' | 'trim' | 'segment', readonly number[]>>;

const hostSizes: SizeChoices = {
  retention: [0, 1000, 20_000],
  trim: [2000, 20_000, 200_000],
  segment: [16 * 1024, 64 * 1024],
};
const clusterSizes: SizeChoices = {
  retention: [1000, 20_000],
  trim: [20_000, 200_000],
  segment: [64 * 1024, 256 * 1024],
};

/** So small that nearly all values go to value files, and garbage collection runs constantly. */
const valueLimits: ValueLimits = {
  minSeparatedBytes: 14,
  largeTreeMinSeparatedBytes: 14,
  largeTreeBytes: 0,
  minCompressibleBytes: 14,
  minFileBytes: 600,
  maxFileBytes: 4000,
  minTotalBytesForGc: 600,
  sliceBytes: 400,
  minSurveyPauseMs: 300,
};

/** Most values count as small: they go to value files only while garbage collection is not due, and so change places. */
export const smallValueLimits: ValueLimits = { ...valueLimits, minSeparatedBytes: 512 };

/** For bare hosts. */
export const drawHostSettings = (world: SimWorld): SimNodeSettings => drawSettings(world, hostSizes);

/** For the whole nodes of a self-managed cluster. */
export const drawNodeSettings = (world: SimWorld, hasValueFiles = false): SimNodeSettings => ({
  ...(hasValueFiles ? { valueLimits } : {}),
  ...drawSettings(world, clusterSizes),
});

function drawSettings(world: SimWorld, sizes: SizeChoices): SimNodeSettings {
  return {
    raft: {
      ...world.pick(timingChoices),
      maxAppendBytes: world.pick([300, 4000, 40_000]),
      maxInflightAppends: world.pick([1, 4, 64]),
      maxUncommittedBytes: 200_000,
      quiesceAfterMs: world.pick([100, 500, 1e9]),
    },
    limits: {
      maxKeyBytes: 4096,
      maxValueBytes: 8192,
      maxInflightOperations: 1000,
      maxPendingWriteBytes: 1_000_000,
      ...retentionLimits(world.pick(sizes.retention)),
      ...trimLimits(world.pick(sizes.trim)),
      diskStallMs: world.pick([300, 2000]),
    },
    snapshotDelayMs: snapshotDelayMsOf(world.seed),
    segmentBytes: world.pick(sizes.segment),
    cacheBytes: world.pick([2000, 100_000]),
  };
}

/** The setting `leaders` at the bootstrap. Absent is as in a cluster that was upgraded. */
export const leadersSettingOf = (seed: number): Pick<ClusterSettings, 'leaders'> =>
  seed % 7 < 4 ? { leaders: 'auto' } : {};

/** Nearly every session is parked, and most of its outcomes are in pages. */
export const tinySessionLimits = { maxSessions: 1, maxOutcomes: 4096, idleMs: 3_600_000, sequencesPerPage: 2 };
