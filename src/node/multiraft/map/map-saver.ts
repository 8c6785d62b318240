/**
 * Persists this node's copy of the cluster map.
 *
 * Invariant: saves run one at a time, and the saved map is never replaced by an older one.
 */
import type { ClusterMap } from '../../../protocol/wire/index.js';
import type { LocalMap } from './local-map.js';

export class MapSaver {
  private savedEpoch: number;
  private work: Promise<void> = Promise.resolve();

  /** Assumes that the current map is already saved or need not be. Without `write`, this node keeps no copy. */
  constructor(
    private readonly maps: LocalMap,
    private readonly write: ((map: ClusterMap) => Promise<void>) | undefined,
  ) {
    this.savedEpoch = maps.current.epoch;
  }

  /** Resolves once the current map, or a newer one, is durable. */
  save(): Promise<void> {
    if (this.write === undefined || this.maps.current.epoch <= this.savedEpoch) return Promise.resolve();
    this.work = this.work.then(async () => {
      const map = this.maps.current;
      if (map.epoch <= this.savedEpoch) return;
      await this.write?.(map);
      this.savedEpoch = map.epoch;
    });
    return this.work;
  }
}
