/**
 * Learns whether the cluster takes the option `keepLifetime`. Trying it would not do: a node of release 0.6 refuses the
 * whole batch that has such a write.
 */
import { emptyBytes, isRingraftError } from '../../../base/index.js';
import type { LifetimeFallback, StepSource } from '../../../protocol/calls/index.js';
import { keepsLifetimesHeader } from '../../../protocol/operations/index.js';
import type { BusHeaders, BusMessage } from '../../../protocol/transport/index.js';
import { encodePublicRequest, requestHeaders, type SourceDescription } from '../../../protocol/wire/index.js';
import type { ApiBucketTarget } from '../bucket-target.js';
import { checkedResponse, DualFormCall, protobufHeaders } from '../dual-form-call.js';
import type { ApiCall, OutgoingMessage } from '../exchange/api-call.js';
import { subjectTokensOf } from '../ranges/scan-call.js';
import { DescribeCall } from '../watch/describe-call.js';
import type { AutoBatcherDeps } from './auto-batcher.js';
import { bucketTraitsCall } from './bucket-traits.js';
import { validateKeyForSubject } from './key-request.js';

/** A fallback is used for this long. The feature level rises when an upgrade has ended. */
const maxFallbackAgeMs = 1000;

type KnownFallback = { readonly fallback: LifetimeFallback; readonly validUntilMs: number };

function descriptionCall({ prefix, bucket }: ApiBucketTarget, key: Buffer): ApiCall<SourceDescription> {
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

/** For a login that may not send `exists`. A node of release 0.6 ignores the header, and reads the key. */
class TraitsOfGetCall extends DualFormCall implements ApiCall<BusHeaders> {
  readonly isWrite = false;
  readonly isRepeatable = true;
  readonly timeoutFactor = 1;
  protected readonly subject: string;

  constructor(
    { prefix, bucket, requestForms }: ApiBucketTarget,
    private readonly key: Buffer,
  ) {
    super(requestForms, bucket);
    this.subject = `${prefix}.get.${bucket}`;
  }

  protected buildBodyForm(): OutgoingMessage {
    const payload = encodePublicRequest('KvRequest', { key: this.key });
    return { subject: this.subject, payload, headers: { ...protobufHeaders, [keepsLifetimesHeader]: 'true' } };
  }

  protected buildKeyForm(): OutgoingMessage | string {
    const { subject, key } = this;
    const headers = { [keepsLifetimesHeader]: 'true' };
    return validateKeyForSubject(key, subject) ?? { subject: `${subject}.${key}`, payload: emptyBytes, headers };
  }

  parseResponse(message: BusMessage): BusHeaders {
    try {
      checkedResponse('KvAnswer', message, this.subject, this.bucket);
    } catch (error) {
      // What a node of release 0.6 says about the key does not matter.
      if (!isRingraftError(error) || error.mayRetry) throw error;
    }
    return message.headers ?? {};
  }
}

function ignoreDenial(error: unknown): undefined {
  if (!isRingraftError(error, 'DENIED')) throw error;
  return undefined;
}

export class LifetimeSupport {
  /** A feature level never falls, so this does not expire. */
  private isSupported = false;
  private readonly fallbacks = new WeakMap<ApiBucketTarget, KnownFallback>();

  constructor(private readonly deps: AutoBatcherDeps) {}

  /** See `ClientTransport.lifetimeFallback`. Calls share no requests, because those must end with their call. */
  fallbackOf(
    target: ApiBucketTarget,
    key: Buffer,
    steps: StepSource,
  ): Promise<LifetimeFallback | undefined> | undefined {
    if (this.isSupported) return undefined;
    const known = this.fallbacks.get(target);
    const isValid = known !== undefined && this.deps.clock.nowMs() < known.validUntilMs;
    return isValid ? Promise.resolve(known.fallback) : this.inquire(target, key, steps);
  }

  private async inquire(
    target: ApiBucketTarget,
    key: Buffer,
    steps: StepSource,
  ): Promise<LifetimeFallback | undefined> {
    const { exchange, clock } = this.deps;
    const request = <T>(apiCall: ApiCall<T>): Promise<T | undefined> => {
      const { timeout, signal } = steps.nextStep();
      return exchange.request(apiCall, timeout, signal).catch(ignoreDenial);
    };
    const headers = (await request(bucketTraitsCall(target, key))) ?? (await request(new TraitsOfGetCall(target, key)));
    // The login may not read this key, which says nothing about the cluster. One that lacks the option refuses it.
    if (headers === undefined) return undefined;
    if (keepsLifetimesHeader in headers) {
      this.isSupported = true;
      return undefined;
    }
    const { bucket, nowMs = clock.wallMs() } = (await request(descriptionCall(target, key))) ?? {};
    const offsetMs = nowMs - clock.nowMs();
    const fallback = {
      // If the login may not ask, the put is a plain one. Keeping the expiry might let a key in use expire.
      bucketTtlMs: bucket?.ttlMs ?? Number.POSITIVE_INFINITY,
      isOrdered: bucket?.ordered === true,
      canKeepTtl: bucket !== undefined && bucket.merging === undefined,
      isKeyRestricted: target.requestForms.isKeyRestricted(target.bucket),
      wallMs: () => clock.nowMs() + offsetMs,
    };
    this.fallbacks.set(target, { fallback, validUntilMs: clock.nowMs() + maxFallbackAgeMs });
    return fallback;
  }
}
