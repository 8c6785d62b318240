/** The operation of the watch workloads: a put that completes once every watcher has received its event. */
import type { PeerClient } from './peer.js';
import type { Dataset } from './workload.js';

type Open = { left: number; readonly resolve: () => void };

export class Hearing {
  /** The changes in flight, by key. A key never has two at once. */
  private readonly open = new Map<string, Open>();
  private stop: () => Promise<void> = async () => {};

  private constructor(
    private readonly client: PeerClient,
    private readonly watchers: number,
  ) {}

  /** Resolves once all watches are established. */
  static async begin(client: PeerClient, dataset: Dataset, watchers: number): Promise<Hearing> {
    const hearing = new Hearing(client, watchers);
    hearing.stop = await client.watch(dataset, watchers, (key) => hearing.hear(key));
    return hearing;
  }

  private hear(key: string): void {
    const open = this.open.get(key);
    if (open === undefined || --open.left > 0) return;
    this.open.delete(key);
    open.resolve();
  }

  async change(key: string, value: Buffer): Promise<void> {
    const isHeard = new Promise<void>((resolve) => {
      this.open.set(key, { left: this.watchers, resolve });
    });
    await this.client.put(key, value);
    await isHeard;
  }

  end(): Promise<void> {
    return this.stop();
  }
}
