/**
 * Holds back operations on data while the cached map's feature level is too low. Requests for the map, to the manager and
 * for a node's status do not pass it, because an operator needs them for the upgrade.
 *
 * Invariant: no operation is routed by a map below `lowestServedLevel`. The routing table has no buckets for such a map, so
 * a call waits here when it looks its bucket up. A step that needs no bucket waits here before it is sent.
 */
import {
  type Clock,
  isRingraftError,
  levelFor,
  lowestServedLevel,
  pause,
  RingraftError,
  supports,
} from '../../base/index.js';
import { CallDeadline } from '../../protocol/calls/index.js';
import { type ClusterMap, featureLevelOf } from '../../protocol/wire/index.js';
import type { MapSource } from './map-source.js';
import type { RoutingTable } from './routing-table.js';

const pollIntervalMs = 100;

export type LevelGateDeps = {
  readonly clock: Clock;
  readonly maps: MapSource;
  readonly routes: RoutingTable;
  readonly checkOpen: () => void;
};

export function unservedLevelError(map: ClusterMap): RingraftError {
  const message = `cluster ${map.cluster} has feature level ${featureLevelOf(map)}, but this client requires level ${lowestServedLevel}; upgrade all its nodes`;
  return new RingraftError('CONFIG', message, { happened: 'no' });
}

/**
 * Resolves once the routing table has a map that serves, and otherwise rejects with CONFIG. `stepMs` returns the time that
 * the caller has left, and throws if the call has ended.
 */
export async function waitForServedLevel(deps: LevelGateDeps, stepMs: () => number): Promise<void> {
  const { clock, maps, routes, checkOpen } = deps;
  const deadline = new CallDeadline(clock, stepMs());
  while (!routes.isServed) {
    checkOpen();
    // The nodes may be restarting for the upgrade.
    await maps.fetch(deadline.remainingMs()).catch((error: unknown) => {
      if (!isRingraftError(error) || error.code === 'CLOSED') throw error;
    });
    if (routes.isServed) return;
    if (!deadline.hasTimeFor(pollIntervalMs)) throw unservedLevelError(routes.map);
    stepMs();
    await pause(clock, pollIntervalMs);
  }
}

export const keepsLifetimes = (map: ClusterMap): boolean => supports(featureLevelOf(map), 'keptLifetimes');

/** For a write with the option `keepLifetime`, which a node of release 0.6 would ignore. Throws CONFIG. */
export function checkKeepsLifetimes(map: ClusterMap): void {
  if (keepsLifetimes(map)) return;
  const message = `feature level ${levelFor('keptLifetimes')} is needed for keepLifetime, but the cluster has level ${featureLevelOf(map)}; upgrade all its nodes, and run \`kvctl cluster set level=newest\` if the level is held`;
  throw new RingraftError('CONFIG', message);
}
