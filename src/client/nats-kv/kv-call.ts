/** A get, put or delete of one key, with its captured arguments. */
import { type Happened, isRingraftError, messageOf, RingraftError } from '../../base/index.js';
import { Call, type CurrentGet, type GetOverlapState, type KeyAccess } from '../../protocol/calls/index.js';
import { requestHeaders, responseHeaders } from '../../protocol/wire/index.js';
import type { BucketBinding } from './bucket-binding.js';
import { JetStreamApiError } from './errors.js';
import { type ApiRequest, defaultTimeoutMs, type KvResponse, timeoutFactor } from './requester.js';

const overheadBytes = 64;

export type KvKeyRequest = {
  readonly operation: 'get' | 'put' | 'del';
  readonly key: string;
  readonly payload: Buffer;
  readonly options: NonNullable<ApiRequest['options']>;
  /** The value of the header `Ringraft-Markers`, which is sent only to an ordered bucket. */
  readonly markers: 'true' | 'transient' | undefined;
  readonly timeoutMs: number | undefined;
};

export const copyOf = (response: KvResponse | null): KvResponse | null =>
  response && { ...response, data: new Uint8Array(response.data) };

function isWeakRead(response: KvResponse | null): boolean {
  const level = response?.headers.get(responseHeaders.consistency);
  return level === 'one' || level === 'quorum';
}

export class KvCall extends Call {
  overlap: GetOverlapState<KvResponse | null> | undefined = undefined;
  readonly copyOf = copyOf;
  private readonly keyAccess: KeyAccess;
  /** What to report if the call ends without a node's response. */
  happened: Happened = 'no';
  /** The error for the program, if it is not one of the scheduler. */
  private failure: unknown;

  /** `onResult` gets null for a read of a missing key. */
  constructor(
    readonly bucket: BucketBinding,
    readonly request: KvKeyRequest,
    private readonly onResult: (response: KvResponse | null) => void,
    private readonly onError: (error: unknown) => void,
  ) {
    super((request.timeoutMs ?? defaultTimeoutMs) * timeoutFactor);
    const { isWrite } = this;
    this.keyAccess = { bucket: `${bucket.requester.prefix}.${bucket.name}`, key: Buffer.from(request.key), isWrite };
  }

  get isWrite(): boolean {
    return this.request.operation !== 'get';
  }

  get access(): Call['access'] {
    return this.keyAccess;
  }

  get bytes(): number {
    return this.request.key.length + this.request.payload.length + overheadBytes;
  }

  /** The level of a read is the bucket's default, which only the response shows. */
  override get mayBeStale(): boolean {
    return !this.isWrite && this.bucket.kind?.isOrdered !== true;
  }

  override unorderedCopy(): Call {
    const onResult = (response: KvResponse | null): void => {
      if (isWeakRead(response)) this.succeed(response);
    };
    return new UnorderedRead(this.bucket, this.request, onResult, () => {});
  }

  override get asCurrentGet(): CurrentGet<KvResponse | null> | undefined {
    return this.isWrite || this.request.options[requestHeaders.atRevision] !== undefined ? undefined : this;
  }

  /** Does nothing if the call is settled. A get outside a batch may stay unsettled, so that its turn sends it again. */
  succeed(response: KvResponse | null): void {
    if (this.overlap === undefined || this.isSettled || isWeakRead(response)) this.deliver(response);
    else
      this.overlap.gets.tryDeliverResult(this, response, Number(response?.headers.get(responseHeaders.revision) ?? 0));
  }

  deliver(response: KvResponse | null): void {
    if (this.isSettled) return;
    this.settle(undefined);
    this.onResult(response);
  }

  /** Rejects with a `JetStreamApiError`, or with an error of the NATS client, which the program gets unchanged. */
  failWith(error: unknown): void {
    if (this.isSettled) return;
    this.bucket.forgetKindIfBucketGone(error);
    this.failure = error;
    if (error instanceof JetStreamApiError && isRingraftError(error.cause)) this.happened = error.cause.happened;
    this.fail(new RingraftError('UNREACHABLE', messageOf(error), { happened: this.happened }));
  }

  protected reject(error: Error): void {
    this.onError(this.failure ?? (isRingraftError(error) ? new JetStreamApiError(error) : error));
  }
}

class UnorderedRead extends KvCall {
  override get access(): readonly KeyAccess[] {
    return [];
  }
}
