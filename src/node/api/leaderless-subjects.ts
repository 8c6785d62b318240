/** Tells from a subject alone whether a request is for a leaderless bucket. */
import type { ClusterMap } from '../../protocol/wire/index.js';
import { targetOf } from './request.js';

export class LeaderlessSubjects {
  private map: ClusterMap | undefined;
  private names: ReadonlySet<string> = new Set();

  constructor(private readonly currentMap: (() => ClusterMap) | undefined) {}

  has(subject: string, subjectRoot: string): boolean {
    const map = this.currentMap?.();
    if (map !== this.map) {
      this.map = map;
      const buckets = map?.buckets.filter(({ merging, isRemoved }) => merging !== undefined && !isRemoved);
      this.names = new Set(buckets?.map(({ name }) => name));
    }
    return this.names.size > 0 && this.names.has(targetOf(subject, subjectRoot).bucket);
  }
}
