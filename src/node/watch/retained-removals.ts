/** Lists the removals that the shards still remember, for a watcher that has no resume token but may have old keys. */
import { type BucketId, RingraftError, type ShardId } from '../../base/index.js';
import { ringHash } from '../../protocol/ring/index.js';
import { changeNames, isHiddenLockChange } from '../../protocol/wire/index.js';
import type { ChangeRequests } from './change-requests.js';
import type { LeaderResolver } from './leader-resolver.js';
import { isSelected, type KeySelection } from './prefix-index.js';
import type { WatchResponseEvent } from './response-format.js';
import { removalsPerResponse } from './sharded/backfill.js';
import type { ShardAt } from './watched-map.js';

export type RetainedRemovalsDeps = {
  readonly changeRequests: Pick<ChangeRequests, 'send'>;
  readonly leaders: LeaderResolver;
  /** The current shards. The listing starts over after a split. */
  readonly map: { readonly layout: { readonly shards: readonly ShardId[]; readonly shardAt: ShardAt } };
};

export class RetainedRemovals {
  private shardCount = 0;
  /** The shards that are not finished. The first one is being read. */
  private shards: ShardId[] = [];
  /** The position in the first shard, as in a request for changes. */
  private since = 0;

  constructor(
    private readonly deps: RetainedRemovalsDeps,
    private readonly bucketId: BucketId,
    private readonly selection: KeySelection,
  ) {}

  /** The next page, possibly empty, or undefined at the end. After NO_LEADER, the next call continues at the same place. */
  async next(): Promise<readonly WatchResponseEvent[] | undefined> {
    const { changeRequests, leaders } = this.deps;
    this.restartIfShardsSplit();
    const since = this.since;
    const [shardId] = this.shards;
    if (shardId === undefined) return undefined;
    const node = leaders.nodeToAskFor(shardId);
    const query = { type: 'removals', bucketId: this.bucketId, shardCount: this.shardCount, shardId, since } as const;
    const response = node === undefined ? undefined : await changeRequests.send(node, query);
    if (node !== undefined) leaders.recordResponse(node, [shardId], response);
    const [page] = response?.shards ?? [];
    if (page === undefined) {
      throw new RingraftError(
        'NO_LEADER',
        `the leader of shard ${shardId} did not respond to a request for deleted keys; retry the watch`,
      );
    }
    // A full page covers at least that many revisions. Any other page ends at the shard's newest revision.
    const isLastPage = !page.isForgotten && page.hasMore !== true && page.revision - since + 1 < removalsPerResponse;
    if (isLastPage) this.shards.shift();
    this.since = isLastPage || page.isForgotten ? 0 : page.revision + 1;
    return page.changes
      .filter((change) => isSelected(this.selection, change.key) && !isHiddenLockChange(this.selection.prefix, change))
      .map(({ kind, key, revision }) => ({ op: changeNames[kind], key, revision, expiresAtMs: 0 }));
  }

  private restartIfShardsSplit(): void {
    const { shards, shardAt } = this.deps.map.layout;
    if (shards.length === this.shardCount) return;
    const { isExact, prefix } = this.selection;
    this.shardCount = shards.length;
    this.shards = isExact ? [shardAt(ringHash(prefix))] : [...shards];
    this.since = 0;
  }
}
