/** What an opened bucket knows of the cluster's bucket with its name. */
import { isMissingKey, isStoreError } from './errors.js';
import type { BucketKind, Requester } from './requester.js';

/** A cluster without call order or sessions is checked again at this interval, because it may have been upgraded. */
const recheckIntervalMs = 10_000;

export class BucketBinding {
  /** Undefined until the bucket is checked, and again once it was found missing. */
  kind: BucketKind | undefined;
  private lastCheckMs = 0;

  constructor(
    readonly requester: Requester,
    readonly name: string,
  ) {}

  get needsKindRefresh(): boolean {
    if (this.kind === undefined) return true;
    return !this.kind.hasSessions && this.requester.clock.nowMs() >= this.lastCheckMs + recheckIntervalMs;
  }

  /**
   * Checks that the bucket exists and has revisions, which an unconditional write would not detect. Calls on different keys
   * share no check: NATS may deny one key, or its shard may be down.
   */
  async fetchBucketKind(key: string, timeoutMs: number | undefined): Promise<BucketKind> {
    this.lastCheckMs = this.requester.clock.nowMs();
    this.kind = await this.requester.fetchBucketKind(this.name, key, timeoutMs);
    return this.kind;
  }

  forgetKindIfBucketGone(error: unknown): void {
    if (isStoreError(error, 'NOT_FOUND') && !isMissingKey(error)) this.kind = undefined;
  }
}
