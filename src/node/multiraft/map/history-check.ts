/** Keeps out requests that were made under a map of another history: their bucket ids may stand for other buckets here. */
import { emptyBytes } from '../../../base/index.js';
import {
  type ClusterMap,
  compareHistories,
  decodeBranches,
  encodeBranches,
  historyOf,
} from '../../../protocol/wire/index.js';

export const otherHistoryWords = "the request's cluster map is not known to be of this node's history: fetch the map";

export class HistoryCheck {
  private map: ClusterMap | undefined;
  private ownBranches = emptyBytes;

  /** Once for each message. A request without branches is of a released client, and cannot be checked. */
  admits(map: ClusterMap, epoch: number, branches: Buffer | undefined): boolean {
    if (branches === undefined || branches.length === 0) return true;
    if (map !== this.map) {
      this.map = map;
      this.ownBranches = encodeBranches(map);
    }
    if (branches.equals(this.ownBranches)) return true;
    // Every cluster begins without a mark, so such a map has nothing in common with one that has a mark.
    if (map.branches === undefined) return false;
    return compareHistories(historyOf(map), { epoch, branches: decodeBranches(branches) }) === 'related';
  }
}
