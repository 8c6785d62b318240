/** The direct client's side of a rolling upgrade: it waits briefly for the feature level that a call needs, and else refuses it. */
import { type Clock, type Feature, levelFor, pause, RingraftError, supports } from '../../../base/index.js';
import { isOptionSet, requestOptions, unmetRequirementOf } from '../../../protocol/operations/index.js';
import {
  type ClusterMap,
  featureLevelOf,
  type Operation,
  OperationKind,
  type OperationResult,
} from '../../../protocol/wire/index.js';
import { CallDeadline, type Method, type ReadOptions, type WriteOptions } from '../../core/index.js';
import type { MapSource } from './map-source.js';
import type { RoutingTable } from './routing-table.js';

/**
 * Maximum wait for the feature level to rise. A new cluster reaches its level shortly after it accepts writes. A
 * rolling upgrade may take indefinitely long, so a client does not wait again after one wait has failed.
 */
const maxFeatureWaitMs = 3000;
const pollIntervalMs = 100;

export type LevelParts = { readonly clock: Clock; readonly maps: MapSource; readonly routes: RoutingTable };

export type GivenOptions = (ReadOptions & WriteOptions) | null;

const gatedOptions = requestOptions.filter(({ feature }) => feature !== undefined);

/** The feature with the higher level. A cluster that supports it supports both. */
const higherLevelFeature = (one: Feature | undefined, other: Feature | undefined): Feature | undefined =>
  other === undefined || (one !== undefined && supports(levelFor(one), other)) ? one : other;

function featureOfMethod({ kind, tellsOldValue }: Method<unknown>): Feature | undefined {
  if (kind === OperationKind.Edit) return 'edits';
  if (kind >= OperationKind.GrantLease) return 'leases';
  if (kind === OperationKind.History) return 'history';
  return tellsOldValue ? 'oldValues' : undefined;
}

/** A cluster that supports this feature can serve every call. */
const highestLevelFeature = gatedOptions.map(({ feature }) => feature).reduce(higherLevelFeature, 'edits') as Feature;

/** The latest feature that the operation needs, if any. */
function neededFeature(method: Method<unknown>, options: GivenOptions): Feature | undefined {
  let feature = featureOfMethod(method);
  for (const row of gatedOptions)
    if (isOptionSet(row, options?.[row.name])) feature = higherLevelFeature(feature, row.feature);
  return feature;
}

/** The feature that the operation needs and this map lacks, if any. A newer map may have it. */
export function missingFeature(map: ClusterMap, method: Method<unknown>, options: GivenOptions): Feature | undefined {
  const level = featureLevelOf(map);
  if (supports(level, highestLevelFeature)) return undefined;
  const feature = neededFeature(method, options);
  return feature === undefined || supports(level, feature) ? undefined : feature;
}

/** `purpose` completes the phrase "is needed ...", for example "for leases". */
export function featureLevelError(purpose: string, feature: Feature, level: number): RingraftError {
  const message = `feature level ${levelFor(feature)} is needed ${purpose}, but the cluster has level ${level}; upgrade all its nodes`;
  return new RingraftError('CONFIG', message);
}

export class LevelWait {
  private hasTimedOut = false;

  constructor(private readonly deps: LevelParts) {}

  /**
   * Wraps `submit` for a caller that knows that all nodes have the feature, although the cached map may not
   * show it yet.
   */
  onceKnown<Args extends unknown[] = []>(
    feature: Feature,
    submit: (operation: Operation, timeoutMs: number, ...args: Args) => Promise<OperationResult>,
  ): typeof submit {
    // Hot path: an async function would wrap the promise in two more.
    return (operation, timeoutMs, ...args) => {
      try {
        if (supports(featureLevelOf(this.deps.routes.map), feature)) return submit(operation, timeoutMs, ...args);
        const { remainingMs } = new CallDeadline(this.deps.clock, timeoutMs);
        return this.until(feature, timeoutMs).then(() => submit(operation, remainingMs(), ...args));
      } catch (error) {
        return Promise.reject(error);
      }
    };
  }

  /** Resolves once the cluster supports the feature, or the wait has timed out. The caller must check which. */
  async until(feature: Feature, timeoutMs: number): Promise<void> {
    const { clock, maps, routes } = this.deps;
    const deadlineMs = clock.nowMs() + (this.hasTimedOut ? 0 : Math.min(timeoutMs / 2, maxFeatureWaitMs));
    const { remainingMs } = new CallDeadline(clock, timeoutMs);
    while (!supports(featureLevelOf(routes.map), feature)) {
      await maps.fetch(remainingMs());
      if (supports(featureLevelOf(routes.map), feature)) return;
      if (clock.nowMs() >= deadlineMs) {
        this.hasTimedOut = true;
        return;
      }
      await pause(clock, pollIntervalMs);
    }
  }
}

/** Throws CONFIG for an operation that an older node would misinterpret. A purge becomes a delete while no bucket keeps versions. */
export function prepareForLevel(operation: Operation, map: ClusterMap): void {
  const level = featureLevelOf(map);
  if (operation.kind === OperationKind.Purge && !supports(level, 'history')) operation.kind = OperationKind.Delete;
  const unmet = unmetRequirementOf(operation, level, 'purpose');
  if (unmet !== undefined) throw featureLevelError(unmet.text, unmet.feature, level);
}
