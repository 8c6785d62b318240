/**
 * The components that run transactions and unique writes. They hold bucket ids over many rounds, and a rollback or a
 * new bootstrap of the cluster reuses those ids. So each set of components is bound to one history of the cluster, and
 * sends nothing once the client has a map of another history.
 */
import type { Runtime } from '../../base/index.js';
import type { MapSource } from '../cluster-map/map-source.js';
import type { RoutingTable } from '../cluster-map/routing-table.js';
import { lostHistoryError } from '../pipeline/operation-errors.js';
import type { BucketScans } from '../scans/bucket-scans.js';
import { UniqueChecks } from '../unique/checks.js';
import { UniquePlanner } from '../unique/planner.js';
import { ValueLookups } from '../unique/value-lookups.js';
import { UniqueWrites } from '../unique/writes.js';
import { Coordinator } from './coordinator.js';
import type { SubmitOperation } from './steps.js';
import type { TransactionLoopDeps } from './transaction-loop.js';

export type TransactionComponents = TransactionLoopDeps & { readonly uniqueWrites: UniqueWrites };

export type TransactionComponentsDeps = Pick<Runtime, 'clock' | 'random'> & {
  readonly maps: MapSource;
  readonly routes: RoutingTable;
  readonly scans: BucketScans;
  readonly submitToLeader: SubmitOperation;
  readonly newIdentity: () => string;
  readonly checkOpen: () => void;
};

/** Creates the components for the history of the cached map. */
export function createTransactionComponents(deps: TransactionComponentsDeps): TransactionComponents {
  const { clock, random, maps, routes, scans, submitToLeader, newIdentity, checkOpen } = deps;
  const { generation } = routes;
  const checkHistory = (): void => {
    if (routes.generation !== generation) throw lostHistoryError('no');
  };
  const submit: SubmitOperation = (operation, timeoutMs, scope) =>
    routes.generation === generation
      ? submitToLeader(operation, timeoutMs, scope)
      : Promise.reject(lostHistoryError('no'));
  const coordinator = new Coordinator({ clock, routes, submit, newIdentity });
  const uniqueChecks = new UniqueChecks({
    routes,
    valueLookups: new ValueLookups({ clock, scans, submit }),
    submit,
  });
  const uniquePlanner = new UniquePlanner({ clock, maps, uniqueChecks, checkHistory });
  const loopDeps = { clock, random, submit, coordinator, uniquePlanner };
  return { ...loopDeps, uniqueWrites: new UniqueWrites({ ...loopDeps, uniqueChecks, checkHistory, checkOpen }) };
}
