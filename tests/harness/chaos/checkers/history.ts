/** Checks a complete history, each key with the checker of its workload. */
import { append } from '../../../../src/base/index.js';
import {
  checkCounter,
  checkRegister,
  checkResponse,
  checkSet,
  groupByKey,
  type HistoryViolation,
  isWrite,
  type RecordedOperation,
  type WorkloadName,
} from '../../../../src/tools/checker/index.js';
import { isLockOperation, type LockOperation, type ReceivedWatchEvent } from '../operation-kinds.js';
import { checkBank } from './bank.js';
import { checkCallOrder } from './call-order.js';
import { checkFreshness } from './freshness.js';
import { checkList } from './list.js';
import { checkLocks } from './locks.js';
import { checkOrderedBucket } from './ordered.js';
import { checkRetries } from './retries.js';
import { checkWatches } from './watch.js';

const checkers: Readonly<
  Record<
    Exclude<WorkloadName, 'watch' | 'lock' | 'jetstream'>,
    (operations: readonly RecordedOperation[]) => readonly HistoryViolation[]
  >
> = {
  register: (operations) => checkRegister(operations).violations,
  counter: checkCounter,
  retry: checkRetries,
  set: checkSet,
  bank: checkBank,
  list: checkList,
  order: checkCallOrder,
  session: checkFreshness,
  // Transfers are checked by their final state (`ledger.ts`).
  transfer: () => [],
  probe: checkFreshness,
};

const filterByWorkload = <T extends RecordedOperation>(operations: readonly T[], name: WorkloadName): T[] =>
  operations.filter(({ workload }) => workload === name);

/**
 * No two workloads share a key. `watchEvents` has the events that watchers received. `lockOperations` has the lock holds and the
 * accesses to the guarded resources.
 */
export function checkChaosHistory(
  operations: readonly RecordedOperation[],
  watchEvents: readonly ReceivedWatchEvent[] = [],
  lockOperations: readonly LockOperation[] = [],
): HistoryViolation[] {
  const violations = operations.flatMap(checkResponse);
  for (const keyOperations of groupByKey(operations).values()) {
    const [firstOperation] = keyOperations;
    const workload = firstOperation?.workload;
    if (workload === undefined || workload === 'watch' || workload === 'lock' || workload === 'jetstream') continue;
    append(violations, checkers[workload](keyOperations));
  }
  const watchedWrites = operations.filter((operation) => operation.workload === 'watch' && isWrite(operation));
  append(violations, checkWatches(watchedWrites, filterByWorkload(watchEvents, 'watch')));
  append(
    violations,
    checkOrderedBucket(filterByWorkload(operations, 'jetstream'), filterByWorkload(watchEvents, 'jetstream'))
      .violations,
  );
  append(violations, checkLocks([...operations.filter(isLockOperation), ...lockOperations]));
  return violations;
}
