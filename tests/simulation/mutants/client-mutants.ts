/** Mutants of the direct client, which the whole-store simulation finds; see `mutants.ts`. */
import { RoutingTable } from '../../../src/client/routing/cluster-map/routing-table.js';
import { HistoryCheck } from '../../../src/node/multiraft/map/history-check.js';
import type { ClusterMapAnswer } from '../../../src/protocol/wire/index.js';

/** Clients and nodes compare maps by their epochs alone. */
function mapOfAnotherHistory(): void {
  HistoryCheck.prototype.sharesHistory = () => true;
  const { update } = RoutingTable.prototype;
  RoutingTable.prototype.update = function (this: RoutingTable, { map, leaders }: ClusterMapAnswer, nowMs: number) {
    if (map.epoch >= this.map.epoch)
      update.call(this, { map: { ...map, branches: this.map.branches ?? [] }, leaders }, nowMs);
  };
}

export const clientMutants = { 'map-of-another-history': mapOfAnotherHistory } as const;
