/** Mutants of forced recovery; see `mutants.ts`. */
import { GenerationCheck } from '../../../src/node/cluster/recovery/generations.js';
import { RecoveryPlanner } from '../../../src/tools/recovery/plan.js';
import { RecoveryMapBuilder } from '../../../src/tools/recovery/recovery-map.js';

export const recoveryMutants = {
  'revision-reused-after-recovery': (): void => {
    RecoveryMapBuilder.prototype.firstRevision = () => 0;
  },
  'old-majority-serves': (): void => {
    GenerationCheck.prototype.findLaterMap = async () => undefined;
  },
  'older-survivor-chosen': (): void => {
    const { sortByLogRecency } = RecoveryPlanner.prototype;
    RecoveryPlanner.prototype.sortByLogRecency = function (this: RecoveryPlanner, replicas) {
      return sortByLogRecency.call(this, replicas).toReversed();
    };
  },
} as const;
