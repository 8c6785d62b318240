/** Tells from a subject alone whether a request is for a leaderless bucket. */
import type { ClusterMap } from '../../../protocol/wire/index.js';
import { parseSubjectTarget } from '../requests/request.js';

export class LeaderlessSubjects {
  private cachedMap: ClusterMap | undefined;
  private bucketNames: ReadonlySet<string> = new Set();

  constructor(private readonly currentMap: (() => ClusterMap) | undefined) {}

  isLeaderless(subject: string, subjectRoot: string): boolean {
    const { buckets } = this;
    return buckets.size > 0 && buckets.has(parseSubjectTarget(subject, subjectRoot).bucket);
  }

  /** The names of the leaderless buckets. */
  get buckets(): ReadonlySet<string> {
    const latestMap = this.currentMap?.();
    if (latestMap !== this.cachedMap) {
      this.cachedMap = latestMap;
      const buckets = latestMap?.buckets.filter(({ merging, isRemoved }) => merging !== undefined && !isRemoved);
      this.bucketNames = new Set(buckets?.map(({ name }) => name));
    }
    return this.bucketNames;
  }
}
