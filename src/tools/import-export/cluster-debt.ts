/**
 * Paces an import or a restore by the compaction debt of all nodes. The pause lies between the writes, so it does not
 * count towards their timeouts.
 */
import { type BulkThrottle, type Clock, DebtThrottle, systemShardId } from '../../base/index.js';
import type { ClusterMaps, WithAdmin } from '../../protocol/calls/index.js';

const pollIntervalMs = 1000;
const pollTimeoutMs = 2000;
/** Less than this fills no write buffer, so the nodes are not asked. */
const unpolledBytes = 8 * 1024 * 1024;

export class ClusterDebtThrottle implements BulkThrottle {
  private readonly throttle: DebtThrottle;
  private isAnyNodeBehind = false;
  private totalBytes = 0;
  private nextPollMs = Number.NEGATIVE_INFINITY;

  /** Aborting `signal` releases a waiting writer. */
  constructor(
    private readonly client: Pick<ClusterMaps, 'map'> & WithAdmin<'nodeStatus'>,
    private readonly clock: Clock,
    private readonly signal: AbortSignal,
  ) {
    this.throttle = new DebtThrottle(clock, () => this.isAnyNodeBehind);
  }

  async acquire(bytes: number): Promise<void> {
    this.totalBytes += bytes;
    // The writer does not wait for the poll, which a silent node would delay.
    if (this.totalBytes > unpolledBytes && this.clock.nowMs() >= this.nextPollMs) void this.poll();
    if (this.signal.aborted) return;
    // A restore has a throttle for each leaderless bucket, so a listener must not outlive its wait.
    const release = (): void => this.throttle.close();
    this.signal.addEventListener('abort', release);
    await this.throttle.acquire(bytes);
    this.signal.removeEventListener('abort', release);
  }

  /** Never rejects. A node that does not respond counts as not behind. */
  private async poll(): Promise<void> {
    this.nextPollMs = Number.POSITIVE_INFINITY;
    const response = await this.client.map(pollTimeoutMs).catch(() => undefined);
    // Naming a shard keeps the others out of the response.
    const statuses = await Promise.allSettled(
      (response?.map.nodes ?? []).map(({ id }) => this.client.admin.nodeStatus(id, pollTimeoutMs, systemShardId)),
    );
    this.isAnyNodeBehind = statuses.some(
      (status) => status.status === 'fulfilled' && status.value.counters.compactionBehind === 1,
    );
    this.nextPollMs = this.clock.nowMs() + pollIntervalMs;
  }
}
