/**
 * Distinguishes a lagging node from a cluster that was rolled back, since both return an older map. The manager's map
 * is authoritative, because the manager confirms its leadership before it responds.
 */
import { isRingraftError } from '../../../base/index.js';
import type { Inbox } from '../../../protocol/transport/index.js';
import { type ClusterMap, isSupersededByRecovery, managerSubject } from '../../../protocol/wire/index.js';
import { parseResponse } from './map-source.js';
import type { RoutingTable } from './routing-table.js';

const timeoutMs = 1000;
const request = Buffer.from(JSON.stringify({ op: 'map' }));

export class RollbackCheck {
  private isChecking = false;

  constructor(
    private readonly inbox: Inbox,
    private readonly routes: RoutingTable,
  ) {}

  /**
   * Runs when a node has returned an older map. If the manager does not respond, the cached map stays until the next
   * run.
   */
  async run(): Promise<void> {
    if (this.isChecking) return;
    this.isChecking = true;
    const cachedMap = this.routes.map;
    try {
      const response = await this.inbox.request(
        this.inbox.route(managerSubject(cachedMap.cluster)),
        request,
        timeoutMs,
      );
      const { map } = parseResponse<{ readonly map?: ClusterMap }>(response);
      // A map that arrived in the meantime may be newer than the manager's response.
      if (map === undefined || this.routes.map !== cachedMap) return;
      if (map.epoch < cachedMap.epoch && !isSupersededByRecovery(map, cachedMap)) this.routes.replace(map);
    } catch (error) {
      if (!isRingraftError(error)) throw error;
    } finally {
      this.isChecking = false;
    }
  }
}
