/**
 * Learns whether the cluster takes the option `keepLifetime`. Trying it would not do: an older node refuses the whole
 * batch that has such a write.
 */
import { emptyBytes, isRingraftError } from '../../../base/index.js';
import { keepsLifetimesHeader } from '../../../protocol/operations/index.js';
import { requestHeaders, type SourceDescription } from '../../../protocol/wire/index.js';
import type { LifetimeFallback } from '../../core/index.js';
import type { ApiBucketTarget } from '../bucket-target.js';
import type { ApiCall } from '../exchange/api-call.js';
import { subjectTokensOf } from '../ranges/scan-call.js';
import { DescribeCall } from '../watch/describe-call.js';
import type { AutoBatcherDeps } from './auto-batcher.js';
import { bucketTraitsCall } from './bucket-traits.js';

/** A fallback is used for this long. A new cluster reaches its feature level within moments. */
const maxFallbackAgeMs = 1000;

type Inquiry = { readonly fallback: Promise<LifetimeFallback | undefined>; validUntilMs: number };

function descriptionCall({ prefix, bucket }: ApiBucketTarget, key: Buffer): ApiCall<SourceDescription | undefined> {
  const subject = `${prefix}.watch.${bucket}.${subjectTokensOf(key)}>`;
  return {
    isWrite: false,
    isRepeatable: true,
    timeoutFactor: 1,
    buildMessage: () => ({ subject, payload: emptyBytes, headers: { [requestHeaders.describe]: 'true' } }),
    parseResponse: (message) => new DescribeCall(prefix, bucket, key).parseResponse(message),
    tryOtherForm: () => false,
  };
}

function ignoreDenial(error: unknown): undefined {
  if (!isRingraftError(error, 'DENIED')) throw error;
  return undefined;
}

export class LifetimeSupport {
  /** A feature level never falls, so this does not expire. */
  private isSupported = false;
  private readonly inquiries = new WeakMap<ApiBucketTarget, Inquiry>();

  constructor(private readonly deps: AutoBatcherDeps) {}

  /** See `CoreClient.lifetimeFallbackOf`. Calls that overlap share their requests. */
  fallbackOf(target: ApiBucketTarget, key: Buffer, timeoutMs: number): Inquiry['fallback'] | undefined {
    if (this.isSupported) return undefined;
    const { clock } = this.deps;
    const earlierInquiry = this.inquiries.get(target);
    if (earlierInquiry !== undefined && clock.nowMs() < earlierInquiry.validUntilMs) return earlierInquiry.fallback;
    const inquiry = { fallback: this.inquire(target, key, timeoutMs), validUntilMs: Number.POSITIVE_INFINITY };
    inquiry.fallback.then(
      () => Object.assign(inquiry, { validUntilMs: clock.nowMs() + maxFallbackAgeMs }),
      () => this.inquiries.delete(target),
    );
    this.inquiries.set(target, inquiry);
    return inquiry.fallback;
  }

  private async inquire(target: ApiBucketTarget, key: Buffer, timeoutMs: number): Inquiry['fallback'] {
    const { exchange, clock } = this.deps;
    const headers = await exchange.request(bucketTraitsCall(target, key), timeoutMs).catch(ignoreDenial);
    // A login that may not ask uses the option, and gets a refusal from a cluster that lacks it.
    if (headers === undefined || keepsLifetimesHeader in headers) {
      this.isSupported = true;
      return undefined;
    }
    const description = await exchange.request(descriptionCall(target, key), timeoutMs).catch(ignoreDenial);
    const { bucket, cluster, nowMs = clock.wallMs() } = description ?? {};
    const offsetMs = nowMs - clock.nowMs();
    return {
      bucketTtlMs: bucket?.ttlMs ?? 0,
      isOrdered: bucket?.ordered === true,
      // The cluster has an identity from the feature level that has `keepTtl`.
      canKeepTtl: cluster !== undefined && bucket?.merging === undefined,
      wallMs: () => clock.nowMs() + offsetMs,
    };
  }
}
