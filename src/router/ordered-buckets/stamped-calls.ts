/**
 * The parts of a direct client with which a node sends stamped writes (docs/internals/protocol.md, "Stamped writes").
 */
import { assert, type Clock, type Random } from '../../base/index.js';
import type { BucketNames } from '../cluster-map/bucket-names.js';
import type { RoutingTable } from '../cluster-map/routing-table.js';
import type { SubmitOperation } from '../transactions/steps.js';
import type { UniqueWrites } from '../unique/writes.js';

export type StampedCalls = {
  readonly clock: Clock;
  readonly random: Random;
  readonly timeoutMs: number;
  readonly routes: Pick<RoutingTable, 'routeAt'>;
  readonly buckets: Pick<BucketNames, 'known' | 'find' | 'after' | 'isSame' | 'checkHistory'>;
  /**
   * Resolves also with a `StampRefusal`. A stamped write that needs a uniqueness check is rejected (`isUniqueCheckMissing`),
   * because only the caller knows when that check is in order.
   */
  readonly submit: SubmitOperation;
  readonly uniqueWrites: () => Pick<UniqueWrites, 'write'>;
};

/** These calls are not part of the public type `RingraftClient`, which programs may implement. */
export function stampedCallsOf(client: object): StampedCalls {
  const { stamped } = client as { readonly stamped?: StampedCalls };
  assert(stamped !== undefined, 'only a direct client sends stamped writes');
  return stamped;
}
