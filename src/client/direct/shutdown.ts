/** The end of a client. Keys that its transactions have locked in other shards are let go first: else whoever wants them next waits for half a second. */
import { type Clock, messageOf, pauseUnlessAborted, RingraftError } from '../../base/index.js';
import type { Bus } from '../../protocol/transport/index.js';
import type { Coordinator } from './transactions/coordinator.js';

/** Shards see to it themselves where it takes longer. */
const maxFinishMs = 300;

export type ShutdownParts = {
  readonly clock: Clock;
  readonly endings: () => Coordinator['endings'];
  /** What is under way ends, and nothing new begins. */
  readonly stop: () => void;
  /** undefined: somebody else closes it. */
  readonly bus: Bus | undefined;
};

export class Shutdown {
  private closing: Promise<void> | undefined;
  private isFinishing = false;

  constructor(private readonly parts: ShutdownParts) {}

  /** Throws CLOSED once the client is. */
  readonly checkOpen = (): void => {
    if (this.isOver) throw new RingraftError('CLOSED', 'the client is closed');
  };

  get isOver(): boolean {
    return this.closing !== undefined && !this.isFinishing;
  }

  close(): Promise<void> {
    this.closing ??= this.parts.endings().size === 0 ? this.shutDown() : this.finish();
    return this.closing;
  }

  private async finish(): Promise<void> {
    const { clock, endings } = this.parts;
    this.isFinishing = true;
    const control = new AbortController();
    void Promise.all(endings()).then(() => control.abort());
    await pauseUnlessAborted(clock, maxFinishMs, control.signal);
    this.isFinishing = false;
    await this.shutDown();
  }

  private async shutDown(): Promise<void> {
    const { stop, bus } = this.parts;
    stop();
    try {
      await bus?.close();
    } catch (cause) {
      throw new RingraftError('UNREACHABLE', `the connection did not close cleanly: ${messageOf(cause)}`, { cause });
    }
  }
}
