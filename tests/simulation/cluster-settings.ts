/** The node settings for one run of a self-managed cluster. */
import type { ClusterSettings } from '../../src/protocol/wire/index.js';
import type { ValueLimits } from '../../src/storage/value-files/index.js';
import { timingChoices } from './host-simulation.js';
import { retentionLimits, snapshotDelayMsOf, trimLimits } from './world/retention.js';
import type { SimNodeSettings } from './world/sim-node.js';
import type { SimWorld } from './world/world.js';

/** So small that nearly all values go to value files, and garbage collection runs constantly. */
const valueLimits: ValueLimits = {
  minValueBytes: 14,
  minSmallValueBytes: 14,
  largeTreeBytes: 0,
  minCompressibleBytes: 14,
  minFileBytes: 600,
  maxFileBytes: 4000,
  slackBytes: 600,
  sliceBytes: 400,
  minSurveyPauseMs: 300,
};

/** Most values count as small: they go to value files only while garbage collection is not due, and so change places. */
export const smallValueLimits: ValueLimits = { ...valueLimits, minValueBytes: 512 };

export function drawNodeSettings(world: SimWorld, hasValueFiles = false): SimNodeSettings {
  return {
    ...(hasValueFiles ? { valueLimits } : {}),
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
      ...retentionLimits(world.pick([1000, 20_000])),
      ...trimLimits(world.pick([20_000, 200_000])),
      diskStallMs: world.pick([300, 2000]),
    },
    snapshotDelayMs: snapshotDelayMsOf(world.seed),
    segmentBytes: world.pick([64 * 1024, 256 * 1024]),
    cacheBytes: world.pick([2000, 100_000]),
  };
}

/** The setting `leaders` at the bootstrap. Absent is as in a cluster that was upgraded. */
export const leadersSettingOf = (seed: number): Pick<ClusterSettings, 'leaders'> =>
  seed % 7 < 4 ? { leaders: 'auto' } : {};
