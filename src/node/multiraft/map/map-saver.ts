/**
 * Persists this node's copy of the cluster map.
 *
 * Invariant: saves run one at a time, and the saved map is never replaced by an older one.
 */
import type { ClusterMap } from '../../../protocol/wire/index.js';
import type { LocalMap } from './local-map.js';

export class MapSaver {
  private savedEpoch: number;
  private saveQueue: Promise<void> = Promise.resolve();

  /** Assumes that the current map is already saved or need not be. Without `writeMap`, this node keeps no copy. */
  constructor(
    private readonly localMap: LocalMap,
    private readonly writeMap: ((map: ClusterMap) => Promise<void>) | undefined,
  ) {
    this.savedEpoch = localMap.current.epoch;
  }

  /** Resolves once the current map, or a newer one, is durable. */
  save(): Promise<void> {
    if (this.writeMap === undefined || this.localMap.current.epoch <= this.savedEpoch) return Promise.resolve();
    this.saveQueue = this.saveQueue.then(async () => {
      const map = this.localMap.current;
      if (map.epoch <= this.savedEpoch) return;
      await this.writeMap?.(map);
      this.savedEpoch = map.epoch;
    });
    return this.saveQueue;
  }
}
