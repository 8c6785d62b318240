/** The operation of the watch workloads: a put that completes once every watcher has received its event. */
import type { PeerClient } from './peer.js';
import type { Dataset } from './workload.js';

type PendingChange = { remainingWatchers: number; readonly resolve: () => void };

export class WatchTracker {
  /** The changes in flight, by key. A key never has two at once. */
  private readonly pendingChanges = new Map<string, PendingChange>();
  private closeWatches: () => Promise<void> = async () => {};

  private constructor(
    private readonly client: PeerClient,
    private readonly watchers: number,
  ) {}

  /** Resolves once all watches are established. */
  static async start(client: PeerClient, dataset: Dataset, watchers: number): Promise<WatchTracker> {
    const watchTracker = new WatchTracker(client, watchers);
    watchTracker.closeWatches = await client.watch(dataset, watchers, (key) => watchTracker.onEvent(key));
    return watchTracker;
  }

  private onEvent(key: string): void {
    const pendingChange = this.pendingChanges.get(key);
    if (pendingChange === undefined || --pendingChange.remainingWatchers > 0) return;
    this.pendingChanges.delete(key);
    pendingChange.resolve();
  }

  async putAndAwaitDelivery(key: string, value: Buffer): Promise<void> {
    const delivered = new Promise<void>((resolve) => {
      this.pendingChanges.set(key, { remainingWatchers: this.watchers, resolve });
    });
    await this.client.put(key, value);
    await delivered;
  }

  close(): Promise<void> {
    return this.closeWatches();
  }
}
