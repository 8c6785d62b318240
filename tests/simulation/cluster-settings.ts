/** How the nodes are set up in one run of a cluster that manages itself. */
import { retention, trimming } from './retention.js';
import type { NodeSettings } from './sim-node.js';
import { drawnTimings } from './simulation.js';
import type { World } from './world.js';

export function drawNodeSettings(world: World): NodeSettings {
  return {
    raft: {
      ...world.pick(drawnTimings),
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
      ...retention(world.pick([1000, 20_000])),
      ...trimming(world.pick([20_000, 200_000])),
      diskStallMs: world.pick([300, 2000]),
    },
    segmentBytes: world.pick([64 * 1024, 256 * 1024]),
    cacheBytes: world.pick([2000, 100_000]),
  };
}
