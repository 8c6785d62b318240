/**
 * The parts of a router with which a node sends stamped writes (docs/internals/protocol.md, "Stamped writes").
 */
import type { Clock, Random } from '../../base/index.js';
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
