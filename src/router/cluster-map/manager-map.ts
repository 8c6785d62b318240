/**
 * Brings the routing table up to the manager's map. That map has every confirmed change, because the manager confirms
 * its leadership before it responds.
 *
 * Invariants:
 * 1. A caller never shares a request that was sent before its call: the response may lack a change that it has seen.
 * 2. At most one request is in flight. All callers that arrive meanwhile share the next one.
 */
import { type Clock, isRingraftError, pause } from '../../base/index.js';
import type { Inbox } from '../../protocol/transport/index.js';
import { type ClusterMap, clusterIdOf, isSupersededByRecovery, managerSubject } from '../../protocol/wire/index.js';
import { parseResponse } from './map-source.js';
import type { RoutingTable } from './routing-table.js';

const timeoutMs = 1000;
/** The pause before a queued request. Any login can cause requests, by naming a missing bucket. */
const minGapMs = 20;
const request = Buffer.from(JSON.stringify({ op: 'map' }));

export class ManagerMap {
  /** NATS does not let this login reach the manager. It would log every further attempt. */
  isDenied = false;
  private inFlight: Promise<unknown> | undefined;
  private queued: Promise<boolean> | undefined;

  constructor(
    private readonly inbox: Inbox,
    private readonly routes: RoutingTable,
    private readonly clock: Clock,
  ) {}

  /** Resolves with whether the routing table now has every change that was confirmed before the call. */
  sync(maxWaitMs = timeoutMs): Promise<boolean> {
    return new Promise((resolve, reject) => {
      const timer = this.clock.after(Math.min(maxWaitMs, timeoutMs), () => resolve(false));
      this.shareNextRequest()
        .then(resolve, reject)
        .finally(() => timer.cancel());
    });
  }

  /** A node has returned an older map than the cached one. Either that node lags, or the cluster was rolled back. */
  checkForRollback(): void {
    if (this.inFlight === undefined) void this.shareNextRequest();
  }

  private shareNextRequest(): Promise<boolean> {
    if (this.queued !== undefined) return this.queued;
    if (this.inFlight === undefined) return this.send();
    const sendAfterGap = async (): Promise<boolean> => {
      await pause(this.clock, minGapMs);
      this.queued = undefined;
      return this.send();
    };
    this.queued = this.inFlight.then(sendAfterGap, sendAfterGap);
    return this.queued;
  }

  private send(): Promise<boolean> {
    const outcome = this.fetch().finally(() => {
      if (this.queued === undefined) this.inFlight = undefined;
    });
    this.inFlight = outcome;
    return outcome;
  }

  private async fetch(): Promise<boolean> {
    if (this.isDenied) return false;
    const [inbox, routes] = [this.inbox, this.routes];
    const cachedMap = routes.map;
    try {
      const response = await inbox.request(inbox.route(managerSubject(cachedMap.cluster)), request, timeoutMs);
      const { map } = parseResponse<{ readonly map?: ClusterMap }>(response);
      if (map === undefined || isOfOtherCluster(map, routes.map) || isSupersededByRecovery(map, routes.map))
        return false;
      if (map.epoch >= routes.map.epoch) routes.update({ map, leaders: [] }, this.clock.nowMs());
      // An older map shows a rollback, unless the newer one has arrived in the meantime.
      else if (routes.map === cachedMap) routes.replace(map);
      else return map.epoch >= cachedMap.epoch;
      return true;
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      this.isDenied = error.code === 'DENIED';
      return false;
    }
  }
}

/** Only `ServingCluster` moves a client to another cluster of the same name. */
function isOfOtherCluster(map: ClusterMap, knownMap: ClusterMap): boolean {
  const [id, knownId] = [clusterIdOf(map), clusterIdOf(knownMap)];
  return id !== undefined && knownId !== undefined && id !== knownId;
}
