/** Reusable lists of nodes by zone, which are filled and drained repeatedly. A drained list costs nothing to skip. */
import { highest } from '../../base/index.js';

export class ZoneLists {
  /** All nodes, sorted by zone. `zoneOffsets` has the offset of each zone. */
  private readonly nodesByZone: Int32Array;
  private readonly zoneOffsets: readonly number[];
  private readonly nodes: Int32Array;
  private readonly counts: Int32Array;
  /** Zones whose list is not empty. */
  private readonly nonEmptyZones: number[] = [];

  constructor(private readonly zoneOf: Int32Array) {
    this.nodesByZone = Int32Array.from(zoneOf.keys()).sort(
      (a, b) => (zoneOf[a] as number) - (zoneOf[b] as number) || a - b,
    );
    const zoneCount = highest(zoneOf) + 1;
    this.zoneOffsets = Array.from({ length: zoneCount }, (_, zone) =>
      this.nodesByZone.findIndex((node) => zoneOf[node] === zone),
    );
    this.nodes = new Int32Array(zoneOf.length);
    this.counts = new Int32Array(zoneCount);
  }

  get isEmpty(): boolean {
    return this.nonEmptyZones.length === 0;
  }

  fill(isListed: (node: number) => boolean): void {
    this.counts.fill(0);
    this.nonEmptyZones.length = 0;
    for (const node of this.nodesByZone) {
      if (!isListed(node)) continue;
      const zone = this.zoneOf[node] as number;
      const count = this.counts[zone] as number;
      if (count === 0) this.nonEmptyZones.push(zone);
      this.nodes[(this.zoneOffsets[zone] as number) + count] = node;
      this.counts[zone] = count + 1;
    }
  }

  /** Gets a predicate for each zone from `predicateFor`, and removes the nodes that it accepts. */
  removeMatching(predicateFor: (zone: number) => ((node: number) => boolean) | undefined): void {
    for (let zoneIndex = this.nonEmptyZones.length - 1; zoneIndex >= 0; zoneIndex--) {
      const zone = this.nonEmptyZones[zoneIndex] as number;
      const shouldRemove = predicateFor(zone);
      if (shouldRemove === undefined) continue;
      const start = this.zoneOffsets[zone] as number;
      let remainingCount = 0;
      for (let index = start; index < start + (this.counts[zone] as number); index++) {
        const node = this.nodes[index] as number;
        if (!shouldRemove(node)) this.nodes[start + remainingCount++] = node;
      }
      this.counts[zone] = remainingCount;
      if (remainingCount === 0) this.nonEmptyZones.splice(zoneIndex, 1);
    }
  }
}
