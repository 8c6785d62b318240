/** Waits for the write pipeline that end when the store closes: an engine without free space never writes. */
import type { ShardState } from './shard-state.js';
import type { WritePipeline } from './write-pipeline.js';

export class PipelineWaits {
  private readonly open = new Set<() => void>();
  isStopped = false;

  constructor(private readonly pipeline: WritePipeline) {}

  /** Resolves once the engine has what the shard has applied by now. */
  written(shard: ShardState): Promise<void> {
    return this.until((end) => this.pipeline.whenWritten(shard, end));
  }

  /** Resolves when the callback that `begin` is given is called. */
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
