import { IndexReconciler } from '../../../src/storage/state-machine/maintenance/index-reconciler.js';
import { setGetter, undoable } from '../../support/patching.js';

/** A check relies on a rule that a shard still has from an earlier check. */
function earlierRuleTrusted(): void {
  const { get } = Object.getOwnPropertyDescriptor(IndexReconciler.prototype, 'progress') as PropertyDescriptor;
  setGetter(IndexReconciler.prototype, 'progress', function (this: IndexReconciler) {
    const statuses: IndexReconciler['progress'] = get?.call(this);
    return statuses.map((status) => (status.ruleEpoch ? { ...status, ruleEpoch: Number.MAX_SAFE_INTEGER } : status));
  });
}

/** Each returns a function that undoes it. */
export const uniqueMutants = {
  'earlier-rule-trusted': () => undoable([IndexReconciler], earlierRuleTrusted),
} as const;
