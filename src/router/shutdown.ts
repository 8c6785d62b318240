/**
 * Closes a router. It first lets its transactions release their locks in other shards. Otherwise the next operation on
 * those keys would wait for half a second.
 */
import { type Clock, pauseUnlessAborted, RingraftError } from '../base/index.js';
import { closeBus } from '../protocol/calls/index.js';
import type { Bus } from '../protocol/transport/index.js';
import type { Coordinator } from './transactions/coordinator.js';

/** The maximum wait for that release. After it, the shards resolve the locks themselves. */
const maxLockReleaseWaitMs = 300;

export type ShutdownDeps = {
  readonly clock: Clock;
  readonly pendingReleases: () => Coordinator['pendingLockReleases'];
  /** Fails the running transactions. */
  readonly cancel: () => void;
  /** Fails the operations in flight and accepts no new ones. */
  readonly stop: () => void;
  /** The bus to close; undefined if the client does not own it. */
  readonly bus: Bus | undefined;
};

export class Shutdown {
  private closePromise: Promise<void> | undefined;
  private isReleasingLocks = false;

  constructor(private readonly deps: ShutdownDeps) {}

  /** Throws CLOSED once the client is closed. */
  readonly checkOpen = (): void => {
    if (this.isClosed) throw new RingraftError('CLOSED', 'the client is closed');
  };

  get isClosed(): boolean {
    return this.closePromise !== undefined && !this.isReleasingLocks;
  }

  close(): Promise<void> {
    this.deps.cancel();
    this.closePromise ??= this.deps.pendingReleases().length === 0 ? this.shutDown() : this.releaseLocksThenShutDown();
    return this.closePromise;
  }

  private async releaseLocksThenShutDown(): Promise<void> {
    const { clock, pendingReleases } = this.deps;
    this.isReleasingLocks = true;
    const abortController = new AbortController();
    // A cancelled attempt ends by starting the release of its locks.
    void Promise.all(pendingReleases())
      .then(() => Promise.all(pendingReleases()))
      .then(() => abortController.abort());
    await pauseUnlessAborted(clock, maxLockReleaseWaitMs, abortController.signal);
    this.isReleasingLocks = false;
    await this.shutDown();
  }

  private async shutDown(): Promise<void> {
    const { stop, bus } = this.deps;
    stop();
    if (bus !== undefined) await closeBus(bus);
  }
}
