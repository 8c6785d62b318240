/** Mutants of mirrors; see `mutants.ts`. Only a simulation with two clusters can find them. */

import { MirrorFollower } from '../../../src/kvd/mirror/follower.js';
import { LocalMirrorTarget } from '../../../src/router/mirror/cluster-target.js';

/** A key on a lease is copied without its lease, and is permanent once the mirror is promoted. */
function keepsLeasedKeys(): void {
  MirrorFollower.prototype.toMirroredChange = (change) => change;
}

/** A source with another history is copied like one that has only forgotten old changes (valkey#579). */
function followsDivergedSource(): void {
  MirrorFollower.prototype.isSourceDiverged = () => false;
}

/** The half of a split shard that needs a new progress key starts without a record. */
function splitLosesProgress(): void {
  LocalMirrorTarget.prototype.copyProgress = async () => {};
}

export const mirrorMutants = {
  'split-loses-mirror-progress': splitLosesProgress,
  'mirror-keeps-leased-keys': keepsLeasedKeys,
  'mirror-follows-diverged-source': followsDivergedSource,
} as const;
