/**
 * Tells a node that lags from a cluster that was rolled back: both answer with an older map. The manager knows, because it confirms its
 * leadership before it answers.
 */
import { isRingraftError } from '../../base/index.js';
import { type ClusterMap, isSuperseded, managerSubject } from '../../protocol/wire/index.js';
import type { Inbox } from './inbox.js';
import { parseAnswer } from './map-source.js';
import type { RoutingTable } from './routing-table.js';

const timeoutMs = 1000;
const request = Buffer.from(JSON.stringify({ op: 'map' }));

export class RollbackCheck {
  private isAsking = false;

  constructor(
    private readonly inbox: Inbox,
    private readonly routes: RoutingTable,
  ) {}

  /** A node has answered with an older map. Without a response from the manager the map at hand stays, until the next such answer. */
  async run(): Promise<void> {
    if (this.isAsking) return;
    this.isAsking = true;
    const doubted = this.routes.map;
    try {
      const response = await this.inbox.request(managerSubject(doubted.cluster), request, timeoutMs);
      const { map } = parseAnswer<{ readonly map?: ClusterMap }>(response);
      // A map that came meanwhile may be newer than the manager's response.
      if (map === undefined || this.routes.map !== doubted) return;
      if (map.epoch < doubted.epoch && !isSuperseded(map, doubted)) this.routes.replace(map);
    } catch (error) {
      if (!isRingraftError(error)) throw error;
    } finally {
      this.isAsking = false;
    }
  }
}
