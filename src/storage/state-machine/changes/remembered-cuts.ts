/**
 * The moments at which backups had a shard, and which revision it had given by then. Who knows one of them can be told what has changed since.
 *
 * Invariants:
 * 1. Entries of the log alone add and remove any, by log time: all replicas know the same.
 * 2. The name of a cut is drawn at random. So a shard that knows it has the history that the backup is of: no restored cluster does, and
 *    none that was set up anew under the same name.
 * 3. There are `maxCuts` at most, none of more than `maxAgeMs` ago: what is kept for their sake is bounded (`removal-tally.ts`).
 */
import { lowest } from '../../../base/index.js';

const maxCuts = 64;
/** Who takes a backup every week builds on the last one. */
const maxAgeMs = 8 * 86_400_000;

export type RememberedCut = {
  readonly name: string;
  /** The greatest that the shard had given. */
  readonly revision: number;
  /** Log time. */
  readonly timeMs: number;
};

export class RememberedCuts {
  /** `cuts`: the oldest first. */
  constructor(private readonly cuts: readonly RememberedCut[] = []) {}

  /** `over`: nobody builds on these any more. */
  with(cut: RememberedCut, over: readonly string[] = []): RememberedCuts {
    const isOver = new Set([...over, cut.name]);
    const others = this.cuts.filter(({ name, timeMs }) => !isOver.has(name) && timeMs >= cut.timeMs - maxAgeMs);
    return new RememberedCuts([...others.slice(1 - maxCuts), cut]);
  }

  find(name: string): RememberedCut | undefined {
    return this.cuts.find((cut) => cut.name === name);
  }

  /**
   * No incremental backup asks for anything before this revision; infinite where none can be taken. A cut before `removalsFrom` does not
   * count: the next backup has the whole shard anyway.
   */
  oldestRevision(nowMs: number, removalsFrom: number): number {
    const usable = this.cuts.filter(({ timeMs, revision }) => timeMs >= nowMs - maxAgeMs && revision >= removalsFrom);
    return lowest(usable.map(({ revision }) => revision));
  }

  encode(): Buffer {
    return Buffer.from(JSON.stringify(this.cuts.map(({ name, revision, timeMs }) => [name, revision, timeMs])));
  }

  static decode(bytes: Buffer): RememberedCuts {
    const cuts = JSON.parse(bytes.toString()) as readonly [string, number, number][];
    return new RememberedCuts(cuts.map(([name, revision, timeMs]) => ({ name, revision, timeMs })));
  }
}
