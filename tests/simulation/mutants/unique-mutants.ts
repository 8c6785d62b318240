/** Mutants of the creation of unique indexes; see `mutants.ts`. */
import { levelFor } from '../../../src/base/index.js';
import { setUnique } from '../../../src/node/cluster/commands/index-commands.js';
import { ManagerServer } from '../../../src/node/cluster/manager-server.js';
import { IndexReconciler } from '../../../src/storage/state-machine/maintenance/index-reconciler.js';
import { setGetter, undoable } from '../../support/patching.js';

/** The manager accepts a released client's `kept` without a check of its own. */
function clientVerdictTrusted(): void {
  const original = ManagerServer.prototype['setUnique'];
  ManagerServer.prototype['setUnique'] = function (this: ManagerServer, context, request) {
    if (request.unique !== 'kept') return original.call(this, context, request);
    const level = levelFor('uniqueIndexes');
    return this['changeBucket'](context, request.name, (map) => setUnique({ ...map, level }, request));
  };
}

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
  'client-verdict-trusted': () => undoable([ManagerServer], clientVerdictTrusted),
  'earlier-rule-trusted': () => undoable([IndexReconciler], earlierRuleTrusted),
} as const;
