/**
 * The components that run transactions and unique writes. They hold bucket ids over many rounds, and a rollback or a
 * new bootstrap of the cluster reuses those ids. So each set of components is bound to one history of the cluster, and
 * sends nothing once the client has a map of another history.
 */
import type { Clock, Random } from '../../../base/index.js';
import type { BucketScans } from '../bucket-scans.js';
import type { LevelWait } from '../feature-gates.js';
import type { MapSource } from '../map-source.js';
import { errorOfLostHistory } from '../operation-errors.js';
import type { RoutingTable } from '../routing-table.js';
import { UniqueChecks } from '../unique/checks.js';
import { ValueLookups } from '../unique/value-lookups.js';
import { UniqueWrites } from '../unique/writes.js';
import { Coordinator } from './coordinator.js';
import type { Submit } from './steps.js';

export type BoundSteps = { readonly submit: Submit; readonly coordinator: Coordinator; readonly unique: UniqueWrites };

export type BoundStepsParts = {
  readonly clock: Clock;
  readonly random: Random;
  readonly maps: MapSource;
  readonly routes: RoutingTable;
  readonly levels: LevelWait;
  readonly scans: BucketScans;
  readonly lead: Submit;
  readonly newIdentity: () => string;
  readonly checkOpen: () => void;
};

/** Creates the components for the history of the cached map. */
export function bindSteps(parts: BoundStepsParts): BoundSteps {
  const { clock, random, maps, routes, levels, scans, lead, newIdentity, checkOpen } = parts;
  const { generation } = routes;
  const checkHistory = (): void => {
    if (routes.generation !== generation) throw errorOfLostHistory('no');
  };
  const inHistory: Submit = (operation, timeoutMs, scope) => {
    checkHistory();
    return lead(operation, timeoutMs, scope);
  };
  const submit = levels.onceKnown('transactions', inHistory);
  const coordinator = new Coordinator({ clock, random, routes, submit, newIdentity });
  const checks = new UniqueChecks({ routes, lookUps: new ValueLookups({ clock, routes, scans, submit }), submit });
  const unique = new UniqueWrites({ clock, random, maps, checks, coordinator, checkHistory, checkOpen });
  return { submit, coordinator, unique };
}
