/** Opens the views that snapshot scans read, and closes them before the engine is closed. */
import type { BucketId, ShardId } from '../../../base/index.js';
import type { ShardState } from '../shards/shard-state.js';
import type { WritePipeline } from '../shards/write-pipeline.js';
import type { ScanDeps } from '../values/page-builder.js';
import { BucketView } from './bucket-view.js';

export class BucketViews {
  private readonly views = new Set<BucketView>();

  constructor(
    private readonly deps: ScanDeps,
    private readonly pipeline: WritePipeline,
    private readonly shardOf: (shardId: ShardId) => ShardState,
  ) {}

  /** Resolves once the engine has everything that the shards have applied so far. */
  async flush(shardIds: readonly ShardId[]): Promise<void> {
    const shards = shardIds.map(this.shardOf);
    await Promise.all(shards.map((shard) => new Promise<void>((resolve) => this.pipeline.whenWritten(shard, resolve))));
  }

  /** The shards must have changed no key since `flush` was called. The caller must close the view. */
  open(bucketId: BucketId, shardIds: readonly ShardId[]): BucketView {
    const view = new BucketView(this.deps, bucketId, shardIds.map(this.shardOf), () => this.views.delete(view));
    this.views.add(view);
    return view;
  }

  async stop(): Promise<void> {
    await Promise.all(Array.from(this.views, (view) => view.close()));
  }
}
