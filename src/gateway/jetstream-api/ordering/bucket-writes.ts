/**
 * The unanswered writes to one bucket name. It resolves the name, and distributes the writes over their chains.
 *
 * Invariant: all chains write to the same bucket. When that bucket loses its name, every chain ends before the name is
 * resolved again, so the writes reach its successor in arrival order.
 */
import { RingraftError } from '../../../base/index.js';
import { ringHash } from '../../../protocol/ring/index.js';
import type { MapBucket } from '../../../protocol/wire/index.js';
import type { StampedCalls } from '../../../router/index.js';
import { type SequencedWrite, WriteChain, type WritePlan } from './write-chain.js';

export class BucketWrites {
  /** By key. An ordered bucket has one chain, under the empty key. */
  private readonly chains = new Map<string, WriteChain>();
  /** The writes that wait for the name to be resolved. */
  private pendingWrites: SequencedWrite[] = [];
  private bucket: MapBucket | undefined;
  /** Set once the map or a shard has shown that `bucket` has lost the name. */
  private hasLostName = false;
  private isResolving = false;

  constructor(
    private readonly calls: StampedCalls,
    private readonly name: string,
    /** Called when no write is left. */
    private readonly onIdle: () => void,
  ) {
    this.bucket = calls.buckets.known(name);
  }

  add(write: SequencedWrite): void {
    this.dispatch(write);
    this.resolveBucketOrFinish();
  }

  private isBucketStale(bucket: MapBucket): boolean {
    const { buckets } = this.calls;
    this.hasLostName ||= !buckets.isSame(bucket, buckets.known(this.name));
    return this.hasLostName;
  }

  private dispatch(write: SequencedWrite): void {
    const { bucket } = this;
    if (bucket === undefined || this.isBucketStale(bucket)) {
      this.pendingWrites.push(write);
      return;
    }
    try {
      const plan = write.planFor(bucket);
      if ('error' in plan) write.resolve(plan);
      else this.chainOf(bucket, bucket.ordered === true ? '' : write.key, plan).add(write, plan);
    } catch (error) {
      write.reject(error);
    }
  }

  private chainOf(bucket: MapBucket, key: string, { operation }: WritePlan): WriteChain {
    const existingChain = this.chains.get(key);
    if (existingChain !== undefined) return existingChain;
    const chain = new WriteChain({
      calls: this.calls,
      bucket,
      position: ringHash(operation.key),
      isStale: () => this.isBucketStale(bucket),
      onBucketGone: () => {
        this.hasLostName = true;
      },
      onEnd: (unsentWrites) => {
        this.chains.delete(key);
        for (const write of unsentWrites) this.pendingWrites.push(write);
        this.resolveBucketOrFinish();
      },
    });
    this.chains.set(key, chain);
    return chain;
  }

  private resolveBucketOrFinish(): void {
    if (this.isResolving || this.chains.size > 0) return;
    if (this.pendingWrites.length > 0) void this.resolveBucket();
    else this.onIdle();
  }

  private async resolveBucket(): Promise<void> {
    this.isResolving = true;
    const previousBucket = this.bucket;
    this.bucket = undefined;
    this.hasLostName = false;
    const count = this.pendingWrites.sort((a, b) => a.arrivalIndex - b.arrivalIndex).length;
    try {
      this.bucket = await this.lookUpCurrentBucket(previousBucket);
      for (const write of this.pendingWrites.splice(0)) this.dispatch(write);
    } catch (error) {
      // A write that arrived during the look-up may follow the creation of the bucket, so it gets another look-up.
      for (const write of this.pendingWrites.splice(0, count)) write.reject(error);
    }
    this.isResolving = false;
    this.resolveBucketOrFinish();
  }

  private async lookUpCurrentBucket(previousBucket: MapBucket | undefined): Promise<MapBucket> {
    const { buckets } = this.calls;
    if (previousBucket === undefined || !buckets.isSame(previousBucket, buckets.known(this.name)))
      return buckets.find(this.name);
    const successor = await buckets.after(previousBucket);
    if (successor === undefined) throw new RingraftError('NOT_FOUND', `bucket ${this.name} was removed`);
    return successor;
  }
}
