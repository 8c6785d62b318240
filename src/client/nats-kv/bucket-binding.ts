/** What an opened bucket knows of the cluster's bucket with its name. */
import { isMissingKey, isStoreError } from './errors.js';
import type { BucketKind, Requester } from './requester.js';

export class BucketBinding {
  /** Undefined until the bucket is checked, and again once it was found missing. */
  kind: BucketKind | undefined;

  constructor(
    readonly requester: Requester,
    readonly name: string,
  ) {}

  /**
   * Checks that the bucket exists and has revisions, which an unconditional write would not detect. Calls on different keys
   * share no check: NATS may deny one key, or its shard may be down.
   */
  async fetchBucketKind(key: string, timeoutMs: number | undefined): Promise<BucketKind> {
    this.kind = await this.requester.fetchBucketKind(this.name, key, timeoutMs);
    return this.kind;
  }

  forgetKindIfBucketGone(error: unknown): void {
    if (isStoreError(error, 'NOT_FOUND') && !isMissingKey(error)) this.kind = undefined;
  }
}
