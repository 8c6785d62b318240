/** Writes the status of a mirror: once a second, and at once when something is wrong. */
import type { Clock } from '../../base/index.js';
import { type FollowedMirror, type MapBucket, mirrorsBucket } from '../../protocol/wire/index.js';
import type { RingraftClient } from '../direct/index.js';
import { statusKeyOf } from './notes.js';
import { encodeStatus } from './status.js';

const sayEveryMs = 1000;

export type StatusReporterParts = {
  readonly clock: Clock;
  readonly client: Pick<RingraftClient, 'put'>;
  readonly nodeId: string;
};

type Saying = {
  readonly wholeMs: number;
  readonly isCopying: boolean;
  readonly changes: number;
  readonly problem?: string;
  readonly isDiverged?: true;
};

export class StatusReporter {
  private saying: Saying = { wholeMs: 0, isCopying: false, changes: 0 };
  private confirmed = 0;
  private timer: { cancel(): void } | undefined;

  constructor(
    private readonly parts: StatusReporterParts,
    private readonly bucket: Pick<MapBucket, 'id' | 'name'>,
  ) {}

  get summary(): FollowedMirror {
    const { wholeMs, problem, isDiverged = false } = this.saying;
    const behindMs = wholeMs === 0 ? null : Math.max(0, Math.round(this.parts.clock.wallMs() - wholeMs));
    return { bucket: this.bucket.name, isDiverged, behindMs, ...(problem !== undefined && { problem }) };
  }

  /** `wholeMs` of the status that was stored last, by this node or another one. */
  resume(wholeMs: number): void {
    if (this.saying.wholeMs === 0) this.saying = { ...this.saying, wholeMs };
  }

  note(saying: Saying): void {
    // A follower that has just begun knows nothing of the moment that the last one reached.
    const wholeMs = saying.wholeMs || this.saying.wholeMs;
    if (wholeMs !== this.saying.wholeMs) this.confirmed++;
    this.saying = { ...saying, wholeMs };
    this.timer ??= this.parts.clock.after(sayEveryMs, () => {
      this.timer = undefined;
      void this.say();
    });
  }

  /** The problem stands until a page has come again. */
  fail(problem: string, isDiverged = this.saying.isDiverged === true): Promise<void> {
    const { wholeMs, isCopying, changes, problem: before } = this.saying;
    // A passing error, such as an election here, does not replace the report of a divergence.
    const isKept = this.saying.isDiverged === true && isDiverged;
    this.saying = {
      wholeMs,
      isCopying,
      changes,
      problem: isKept ? (before ?? problem) : problem,
      ...(isDiverged && { isDiverged }),
    };
    return this.say();
  }

  /** The progress shows no divergence. If there was one, the mirror was told to go on, and copies its source. */
  endDivergence(): void {
    if (this.saying.isDiverged) this.note({ wholeMs: 0, isCopying: true, changes: this.saying.changes });
  }

  /** A write that fails is made up for by the next one. */
  private async say(): Promise<void> {
    const { clock, client, nodeId: node } = this.parts;
    const status = { node, saidMs: clock.wallMs(), confirmed: this.confirmed, ...this.saying };
    await client.put(mirrorsBucket, statusKeyOf(this.bucket), encodeStatus(status)).catch(() => {});
  }

  stop(): void {
    this.timer?.cancel();
  }
}
