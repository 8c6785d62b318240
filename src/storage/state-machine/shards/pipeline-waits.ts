/**
 * Waits on the write pipeline that are cancelled when the store closes. On a full disk, the engine might otherwise
 * never write.
 */
import type { ShardState } from './shard-state.js';
import type { WritePipeline } from './write-pipeline.js';

export class PipelineWaits {
  private readonly pendingResolvers = new Set<() => void>();
  isStopped = false;

  constructor(private readonly pipeline: WritePipeline) {}

  /** Resolves once the engine has everything that the shard has applied so far. */
  untilWritten(shard: ShardState): Promise<void> {
    return this.until((done) => this.pipeline.whenWritten(shard, done));
  }

  /** Resolves when the callback passed to `subscribe` is called, or on `stop`. */
  until(subscribe: (done: () => void) => void): Promise<void> {
    if (this.isStopped) return Promise.resolve();
    return new Promise((resolve) => {
      const done = (): void => {
        this.pendingResolvers.delete(done);
        resolve();
      };
      this.pendingResolvers.add(done);
      subscribe(done);
    });
  }

  stop(): void {
    this.isStopped = true;
    for (const done of this.pendingResolvers) done();
  }
}
