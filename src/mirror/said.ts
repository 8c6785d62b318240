/** What is said of a mirror: now and then, and at once where something is wrong. */
import type { Clock } from '../base/index.js';
import type { RingraftClient } from '../client/index.js';
import { type MapBucket, mirrorsBucket } from '../wire/index.js';
import { statusKeyOf } from './cluster-target.js';
import { encodeStatus } from './status.js';

const sayEveryMs = 1000;

export type SaidParts = {
  readonly clock: Clock;
  readonly client: Pick<RingraftClient, 'put'>;
  readonly nodeId: string;
};

type Saying = {
  readonly wholeMs: number;
  readonly isCopying: boolean;
  readonly changes: number;
  readonly problem?: string;
};

export class Said {
  private saying: Saying = { wholeMs: 0, isCopying: false, changes: 0 };
  private confirmed = 0;
  private timer: { cancel(): void } | undefined;

  constructor(
    private readonly parts: SaidParts,
    private readonly bucket: Pick<MapBucket, 'id' | 'name'>,
  ) {}

  note(saying: Saying): void {
    if (saying.wholeMs > this.saying.wholeMs) this.confirmed++;
    this.saying = saying;
    this.timer ??= this.parts.clock.after(sayEveryMs, () => {
      this.timer = undefined;
      void this.say();
    });
  }

  /** It stands until a page has come again. */
  fail(problem: string): Promise<void> {
    this.saying = { ...this.saying, problem };
    return this.say();
  }

  /** Where that fails there is somebody else to ask, or nobody. */
  private async say(): Promise<void> {
    const { clock, client, nodeId: node } = this.parts;
    const status = { node, saidMs: clock.wallMs(), confirmed: this.confirmed, ...this.saying };
    await client.put(mirrorsBucket, statusKeyOf(this.bucket), encodeStatus(status)).catch(() => {});
  }

  stop(): void {
    this.timer?.cancel();
  }
}
