/** What both clients do for a scan with `snapshot`: check its options, keep its snapshot alive, and release it. */
import { type Clock, isRingraftError, RingraftError } from '../../../base/index.js';
import { addAbortListener, removeAbortListener } from '../abort-listeners.js';

/** A sixth of a node's idle timeout. */
const renewIntervalMs = 10_000;
/** The timeout of a renewal or a release. A node that misses a release ends the snapshot after its idle timeout. */
export const renewOrReleaseTimeoutMs = 1000;

type Tell = (notice: 'renew' | 'release') => Promise<unknown>;

type LevelOptions = {
  readonly consistency?: string | null | undefined;
  readonly available?: boolean | null | undefined;
};

/** Throws BAD_REQUEST if the options of a snapshot scan allow stale reads. */
export function checkSnapshotLevel({ consistency, available }: LevelOptions): void {
  if (consistency !== 'one' && available !== true) return;
  const conflictingOption = consistency === 'one' ? 'consistency one' : 'available';
  const message = `snapshot cannot be combined with ${conflictingOption}: a snapshot requires the leaders of all shards`;
  throw new RingraftError('BAD_REQUEST', message, { fields: { option: 'snapshot' } });
}

/** For a notice whose failure changes nothing: the next page reports a lost snapshot, and an unused one expires. */
export function ignoreFailure(error: unknown): void {
  if (!isRingraftError(error)) throw error;
}

export class OpenSnapshots {
  private readonly openScans = new Set<Tell>();

  constructor(private readonly clock: Clock) {}

  /**
   * Yields the items, and releases their snapshot however the loop ends. A page may keep the caller busy for longer
   * than the idle timeout, so taking an item renews the snapshot. No timer does: an abandoned scan must expire.
   */
  async *read<T>(items: () => AsyncIterable<T>, notify: Tell, signal?: AbortSignal): AsyncGenerator<T> {
    const release = async (): Promise<void> => {
      if (this.openScans.delete(notify)) await notify('release').catch(ignoreFailure);
    };
    // The loop cannot end while it waits for a page, which may be lost.
    const onAbort = (): void => void release();
    addAbortListener(signal, onAbort);
    this.openScans.add(notify);
    let lastRenewedMs = this.clock.nowMs();
    try {
      for await (const item of items()) {
        yield item;
        const nowMs = this.clock.nowMs();
        if (nowMs - lastRenewedMs < renewIntervalMs) continue;
        lastRenewedMs = nowMs;
        void notify('renew').catch(ignoreFailure);
      }
    } catch (error) {
      // The nodes may be silent, so the error does not wait for the release.
      void release();
      throw error;
    } finally {
      removeAbortListener(signal, onAbort);
      await release();
    }
  }

  /** Calls `release` if the client closes during the work. */
  async during<T>(work: Promise<T>, release: () => void): Promise<T> {
    const notify: Tell = async () => release();
    this.openScans.add(notify);
    try {
      return await work;
    } finally {
      this.openScans.delete(notify);
    }
  }

  /** Sends the releases of all open scans, for a client that is about to close. */
  releaseAll(): void {
    for (const notify of this.openScans) void notify('release').catch(ignoreFailure);
    this.openScans.clear();
  }
}
