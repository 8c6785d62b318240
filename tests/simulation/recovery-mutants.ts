/** Mutants of forced recovery; see `mutants.ts`. */
import { GenerationCheck } from '../../src/node/cluster/generations.js';
import { NextMap } from '../../src/tools/recovery/next-map.js';
import { Planner } from '../../src/tools/recovery/plan.js';

export const recoveryMutants = {
  'revision-reused-after-recovery': (): void => {
    NextMap.prototype.firstRevision = () => 0;
  },
  'old-majority-serves': (): void => {
    GenerationCheck.prototype.findLater = async () => undefined;
  },
  'older-survivor-chosen': (): void => {
    const { inOrderOfLogs } = Planner.prototype;
    Planner.prototype.inOrderOfLogs = function (this: Planner, replicas) {
      return inOrderOfLogs.call(this, replicas).toReversed();
    };
  },
} as const;
