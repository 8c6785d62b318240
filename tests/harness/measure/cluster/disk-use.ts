/** Observes the nodes' data directories from outside, so that every release is measured alike. */
import { readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import type { MeasuredCluster } from './measured-cluster.js';

const sampleIntervalMs = 250;

/** Files come and go meanwhile. */
export function bytesOnDisk(directory: string): number {
  const bytesOf = (name: string): number =>
    512 * (statSync(join(directory, name), { throwIfNoEntry: false })?.blocks ?? 0);
  return readdirSync(directory, { recursive: true, encoding: 'utf8' }).reduce((sum, name) => sum + bytesOf(name), 0);
}

/** Samples the disk space of the node that uses the most. */
export class DiskUseMeter {
  private peakBytes = 0;
  private readonly timer = setInterval(() => this.sample(), sampleIntervalMs).unref();

  constructor(private readonly measuredCluster: MeasuredCluster) {
    measuredCluster.abortSignal.addEventListener('abort', () => clearInterval(this.timer));
  }

  private sample(): number {
    const { cluster, nodeIds } = this.measuredCluster;
    const bytes = Math.max(...nodeIds.map((id) => bytesOnDisk(cluster.dataDirectoryOf(id))));
    this.peakBytes = Math.max(this.peakBytes, bytes);
    return bytes;
  }

  stop(): { readonly peakBytes: number; readonly currentBytes: number } {
    clearInterval(this.timer);
    const currentBytes = this.sample();
    return { peakBytes: this.peakBytes, currentBytes };
  }
}

/** Returns a function that tells how much the nodes have appended to RocksDB's logs since its previous call. */
export function engineLogGrowth({ cluster, nodeIds }: MeasuredCluster): () => number {
  const sizes = new Map<string, number>();
  const growthOf = (path: string): number => {
    const previousBytes = sizes.get(path) ?? 0;
    const bytes = statSync(path, { throwIfNoEntry: false })?.size ?? previousBytes;
    sizes.set(path, bytes);
    return bytes - previousBytes;
  };
  const growth = (): number =>
    nodeIds
      .map((id) => join(cluster.dataDirectoryOf(id), 'state'))
      .flatMap((directory) => readdirSync(directory).map((name) => join(directory, name)))
      .reduce((sum, path) => sum + (path.endsWith('.log') ? growthOf(path) : 0), 0);
  growth();
  return growth;
}
