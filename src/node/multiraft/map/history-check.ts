/**
 * Rejects requests whose sender has a cluster map from another history, as after a rollback or a new bootstrap. Their
 * bucket ids may denote other buckets here.
 */
import { emptyBytes } from '../../../base/index.js';
import {
  type ClusterMap,
  compareHistories,
  decodeBranches,
  encodeBranches,
  historyOf,
} from '../../../protocol/wire/index.js';

export const otherHistoryMessage =
  "the client's cluster map may be from before a restore or recovery; the client must fetch the map again";

export class MapHistoryCheck {
  private map: ClusterMap | undefined;
  private ownBranches = emptyBytes;

  /**
   * Whether the sender's map, identified by its epoch and branches (`map-branches.ts`), shares this map's history.
   * Called once per message. A request without branches cannot be checked.
   */
  sharesHistory(map: ClusterMap, epoch: number, branches: Buffer | undefined): boolean {
    if (branches === undefined || branches.length === 0) return true;
    if (map !== this.map) {
      this.map = map;
      this.ownBranches = encodeBranches(map);
    }
    if (branches.equals(this.ownBranches)) return true;
    // Every cluster starts without branch marks, so a map without one has nothing in common with a map that has one.
    if (map.branches === undefined) return false;
    return compareHistories(historyOf(map), { epoch, branches: decodeBranches(branches) }) === 'related';
  }
}
