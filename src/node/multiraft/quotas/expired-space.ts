/**
 * Frees the quota of expired keys for a write that does not fit, ahead of the sweeper, which may be busy with other buckets.
 * The write is retried meanwhile.
 *
 * Invariant: a write waits only for the keys that had expired when it first came. It therefore gets a verdict even if
 * keys expire all the time.
 */
import { bytesToMapKey } from '../../../base/index.js';
import type { LogCommand, MapBucket } from '../../../protocol/wire/index.js';
import type { BucketTally } from '../../../storage/state-machine/index.js';
import type { HostContext } from '../context.js';
import type { RaftGroup } from '../groups/group.js';
import { proposeInternal } from '../groups/internal-proposals.js';
import { reclaimCommand } from '../maintenance/expiry-sweeper.js';

const maxKeysPerRound = 512;
/** Beyond this many waiting writes, the oldest counts as a new one when it comes again. */
const maxWaitingWrites = 4096;
/** A write that has not come again within this time was given up. */
const maxRetryPauseMs = 2000;

type WaitingWrite = { readonly firstMs: number; readonly latestMs: number };

export class ExpiredSpace {
  /** By key, in the order in which they last came. */
  private readonly waitingWrites = new Map<string, WaitingWrite>();
  /** The keys that have expired by this time are to be reclaimed. */
  private dueMs = 0;
  private isReclaiming = false;

  constructor(
    private readonly deps: HostContext,
    private readonly group: RaftGroup,
    private readonly tally: BucketTally,
  ) {}

  /** Starts to reclaim expired keys for a write of `key` that does not fit. Returns false if there are none to wait for. */
  tryReclaim(bucket: MapBucket, key: Buffer): boolean {
    const { waitingWrites, tally } = this;
    const nowMs = this.deps.clock.wallMs();
    // An ordered mirror waits for the markers of its source.
    if (tally.earliestExpiryMs > nowMs || (bucket.ordered && bucket.mirror)) {
      if (waitingWrites.size > 0) waitingWrites.clear();
      return false;
    }
    const name = bytesToMapKey(key);
    const waiting = waitingWrites.get(name);
    waitingWrites.delete(name);
    const firstMs = waiting !== undefined && nowMs - waiting.latestMs <= maxRetryPauseMs ? waiting.firstMs : nowMs;
    if (tally.earliestExpiryMs > firstMs) return false;
    if (waitingWrites.size >= maxWaitingWrites) waitingWrites.delete(waitingWrites.keys().next().value as string);
    waitingWrites.set(name, { firstMs, latestMs: nowMs });
    this.dueMs = nowMs;
    if (!this.isReclaiming) void this.reclaim(bucket);
    return true;
  }

  private async reclaim(bucket: MapBucket): Promise<void> {
    this.isReclaiming = true;
    let isAdvancing = true;
    // After a failure, the next retry of a write starts again. Reads and digests report damage.
    while (isAdvancing && this.tally.earliestExpiryMs <= this.dueMs)
      isAdvancing = await this.runRound(bucket).catch(() => false);
    this.isReclaiming = false;
  }

  private async runRound(bucket: MapBucket): Promise<boolean> {
    const { store, groups } = this.deps;
    const { tally, group } = this;
    const { shardId } = group;
    const endSearch = tally.beginExpirySearch();
    const query = { bucketId: bucket.id, fromMs: tally.earliestExpiryMs, nowMs: this.dueMs, maxKeys: maxKeysPerRound };
    const found = await store.expiryHints.dueHintsOfBucket(shardId, query);
    if (found === undefined || tally.state !== 'counted' || group.isRemoved || groups.hasNodeEnded) return false;
    const commands = found.keys.map((expiredKey) => reclaimCommand(expiredKey, bucket));
    const entries = commands.length === 0 ? [] : [...store.oldValueBudget.splitIntoEntries(shardId, commands)];
    if (!(await Promise.all(entries.map((entry) => this.propose(entry)))).every(Boolean)) return false;
    endSearch(found.nextMs);
    return true;
  }

  /** Resolves with whether the entry was applied. */
  private propose(commands: LogCommand[]): Promise<boolean> {
    const { deps, group } = this;
    return new Promise((resolve) => {
      const position = proposeInternal(deps, group, commands);
      if (position === undefined) return resolve(false);
      group.proposals.push({ ...position, operations: [], onOutcome: (outcome) => resolve(outcome === 'applied') });
      deps.groups.markForTurn(group);
    });
  }
}
