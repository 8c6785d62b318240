/**
 * The backup cuts that a shard remembers, each with the shard's revision at that time. An incremental backup names one
 * of them as its base.
 *
 * Invariants:
 * 1. Only log entries add and remove cuts, using log time, so all replicas agree.
 * 2. A cut's name is random. So a shard that knows the name has the history that was backed up, whereas a restored
 *    cluster, or a new one with the same name, does not know it.
 * 3. There are at most `maxCuts` cuts, none older than `maxAgeMs`, which bounds the removal records kept for them
 *    (`removal-tally.ts`).
 */
import { lowest } from '../../../base/index.js';

const maxCuts = 64;
/** Long enough for a weekly backup to build on the previous one. */
const maxAgeMs = 8 * 86_400_000;

export type RememberedCut = {
  readonly name: string;
  /** The shard's newest revision at the cut. */
  readonly revision: number;
  /** Log time. */
  readonly timeMs: number;
};

export class RememberedCuts {
  /** `cuts` is ordered oldest first. */
  constructor(private readonly cuts: readonly RememberedCut[] = []) {}

  /** Returns a copy with `cut` added. `obsoleteCuts` names cuts that no backup will build on any more. */
  withCut(cut: RememberedCut, obsoleteCuts: readonly string[] = []): RememberedCuts {
    const droppedNames = new Set([...obsoleteCuts, cut.name]);
    const retainedCuts = this.cuts.filter(
      ({ name, timeMs }) => !droppedNames.has(name) && timeMs >= cut.timeMs - maxAgeMs,
    );
    return new RememberedCuts([...retainedCuts.slice(1 - maxCuts), cut]);
  }

  find(name: string): RememberedCut | undefined {
    return this.cuts.find((cut) => cut.name === name);
  }

  /**
   * The oldest revision that an incremental backup may ask for, or infinity if none is possible. A cut before
   * `removalsFrom` does not count, because a backup based on it copies the whole shard anyway.
   */
  oldestRevision(nowMs: number, removalsFrom: number): number {
    const usableCuts = this.cuts.filter(
      ({ timeMs, revision }) => timeMs >= nowMs - maxAgeMs && revision >= removalsFrom,
    );
    return lowest(usableCuts.map(({ revision }) => revision));
  }

  encode(): Buffer {
    return Buffer.from(JSON.stringify(this.cuts.map(({ name, revision, timeMs }) => [name, revision, timeMs])));
  }

  static decode(bytes: Buffer): RememberedCuts {
    const cuts = JSON.parse(bytes.toString()) as readonly [string, number, number][];
    return new RememberedCuts(cuts.map(([name, revision, timeMs]) => ({ name, revision, timeMs })));
  }
}
