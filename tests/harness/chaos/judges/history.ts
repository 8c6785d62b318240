/** Checks a complete history, each key with the checker of its workload. */
import { append } from '../../../../src/base/index.js';
import {
  byKey,
  isLocking,
  isWrite,
  type LockOperation,
  type Operation,
  type ReceivedWatchEvent,
  type Violation,
  type WorkloadName,
} from '../operation.js';
import { judgeAnswer } from './answers.js';
import { judgeBank } from './bank.js';
import { judgeCallOrder } from './call-order.js';
import { judgeCounter } from './counter.js';
import { judgeFreshness } from './freshness.js';
import { judgeList } from './list.js';
import { judgeLocks } from './locks.js';
import { judgeOrdered } from './ordered.js';
import { judgeRegister } from './register.js';
import { judgeRetries } from './retries.js';
import { judgeSet } from './set.js';
import { judgeWatches } from './watch.js';

const judges: Readonly<
  Record<
    Exclude<WorkloadName, 'watch' | 'lock' | 'jetstream'>,
    (operations: readonly Operation[]) => readonly Violation[]
  >
> = {
  register: (operations) => judgeRegister(operations).violations,
  counter: judgeCounter,
  retry: judgeRetries,
  set: judgeSet,
  bank: judgeBank,
  list: judgeList,
  order: judgeCallOrder,
  session: judgeFreshness,
  // Transfers are checked by their final state (`ledger.ts`).
  transfer: () => [],
  probe: judgeFreshness,
};

const ofWorkload = <T extends Operation>(operations: readonly T[], name: WorkloadName): T[] =>
  operations.filter(({ workload }) => workload === name);

/**
 * No two workloads share a key. `heard` has the events that watchers received. `held` has the lock holds and the
 * accesses to the guarded resources.
 */
export function judgeHistory(
  operations: readonly Operation[],
  heard: readonly ReceivedWatchEvent[] = [],
  held: readonly LockOperation[] = [],
): Violation[] {
  const violations = operations.flatMap(judgeAnswer);
  for (const ofKey of byKey(operations).values()) {
    const [first] = ofKey;
    const workload = first?.workload;
    if (workload === undefined || workload === 'watch' || workload === 'lock' || workload === 'jetstream') continue;
    append(violations, judges[workload](ofKey));
  }
  const watched = operations.filter((operation) => operation.workload === 'watch' && isWrite(operation));
  append(violations, judgeWatches(watched, ofWorkload(heard, 'watch')));
  append(violations, judgeOrdered(ofWorkload(operations, 'jetstream'), ofWorkload(heard, 'jetstream')).violations);
  append(violations, judgeLocks([...operations.filter(isLocking), ...held]));
  return violations;
}
