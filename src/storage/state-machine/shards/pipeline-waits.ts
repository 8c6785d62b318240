/**
 * Waits on the write pipeline that are cancelled when the store closes. On a full disk, the engine might otherwise
 * never write.
 */
import type { ShardState } from './shard-state.js';
import type { WritePipeline } from './write-pipeline.js';

export class PipelineWaits {
  private readonly open = new Set<() => void>();
  isStopped = false;

  constructor(private readonly pipeline: WritePipeline) {}

  /** Resolves once the engine has everything that the shard has applied so far. */
  written(shard: ShardState): Promise<void> {
    return this.until((end) => this.pipeline.whenWritten(shard, end));
  }

  /** Resolves when the callback passed to `begin` is called, or on `stop`. */
  until(begin: (end: () => void) => void): Promise<void> {
    if (this.isStopped) return Promise.resolve();
    return new Promise((resolve) => {
      const end = (): void => {
        this.open.delete(end);
        resolve();
      };
      this.open.add(end);
      begin(end);
    });
  }

  stop(): void {
    this.isStopped = true;
    for (const end of this.open) end();
  }
}
