/** Scans, finds and counts over the NATS API. */
import { checkedOptions } from '../../../base/index.js';
import {
  captureBytes,
  type FindOptions,
  type FoundItem,
  type Key,
  type Ranges,
  type ScanItem,
  type ScanOptions,
  scanOptions,
} from '../../../protocol/calls/index.js';
import type { Where } from '../../../protocol/indexes/index.js';
import type { ApiTransport } from '../transport.js';
import { findCountOrRank, findPages } from './find.js';
import { type ScanPagerDeps, scanPages } from './scan-pager.js';

type ApiRangesDeps = Pick<ScanPagerDeps, 'bus' | 'clock' | 'timeoutMs' | 'client' | 'checkOpen'>;

export class ApiRanges implements Ranges {
  constructor(
    private readonly transport: ApiTransport,
    private readonly deps: ApiRangesDeps,
  ) {}

  async count(bucket: string, options: Omit<ScanOptions, 'keysOnly'> = {}): Promise<number> {
    const scanRequest = checkedOptions(options, scanOptions);
    let keyCount = 0;
    // Count by scanning: a node's own count sends nothing until it is done, while pages show progress.
    for await (const _ of this.scan(bucket, { ...scanRequest, keysOnly: true })) keyCount++;
    return keyCount;
  }

  scan(bucket: string, options: ScanOptions = {}): AsyncGenerator<ScanItem> {
    return scanPages(this.rangeReadDeps(bucket), options);
  }

  find(bucket: string, where: Where, options: FindOptions = {}): AsyncGenerator<FoundItem> {
    return findPages(this.rangeReadDeps(bucket), where, options);
  }

  async findCount(bucket: string, where: Where, options: FindOptions = {}): Promise<number> {
    return (await findCountOrRank(this.rangeReadDeps(bucket), where, options, { count: true })) ?? 0;
  }

  async findRank(bucket: string, where: Where, key: Key, options: FindOptions = {}): Promise<number | undefined> {
    return findCountOrRank(this.rangeReadDeps(bucket), where, options, { rank: captureBytes(key, 'key') });
  }

  private rangeReadDeps(bucket: string): ScanPagerDeps {
    const { exchange, snapshots } = this.transport;
    return { ...this.deps, exchange, snapshots, getBucketTarget: () => this.transport.targetOf(bucket) };
  }
}
