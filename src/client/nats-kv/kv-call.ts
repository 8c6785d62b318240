/** A get, put or delete of one key, with its captured arguments. */
import { type Happened, isRingraftError, messageOf, RingraftError } from '../../base/index.js';
import { answerHeaders, requestHeaders } from '../../protocol/wire/index.js';
import { Call, type CurrentGet, type KeyAccess, type Overlap } from '../core/index.js';
import type { BucketBinding } from './bucket-binding.js';
import { JetStreamApiError } from './errors.js';
import { type Answer, type ApiRequest, timeoutFactor, usualTimeoutMs } from './requester.js';

const overheadBytes = 64;

export type KeyRequest = {
  readonly operation: 'get' | 'put' | 'del';
  readonly key: string;
  readonly payload: Buffer;
  readonly options: NonNullable<ApiRequest['options']>;
  /** The value of the header `Ringraft-Markers`, which is sent only to an ordered bucket. */
  readonly markers: 'true' | 'transient' | undefined;
  readonly timeoutMs: number | undefined;
};

export const copyOf = (response: Answer | null): Answer | null =>
  response && { ...response, data: new Uint8Array(response.data) };

function isWeak(response: Answer | null): boolean {
  const level = response?.headers.get(answerHeaders.consistency);
  return level === 'one' || level === 'quorum';
}

export class KvCall extends Call {
  overlap: Overlap<Answer | null> | undefined = undefined;
  readonly copyOf = copyOf;
  private readonly keyAccess: KeyAccess;
  /** What to report if the call ends without a node's response. */
  happened: Happened = 'no';
  /** The error for the program, if it is not one of the scheduler. */
  private failure: unknown;

  /** `onResult` gets null for a read of a missing key. */
  constructor(
    readonly bucket: BucketBinding,
    readonly request: KeyRequest,
    private readonly onResult: (response: Answer | null) => void,
    private readonly onError: (error: unknown) => void,
  ) {
    super((request.timeoutMs ?? usualTimeoutMs) * timeoutFactor);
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
    const onResult = (response: Answer | null): void => {
      if (isWeak(response)) this.succeed(response);
    };
    return new UnorderedRead(this.bucket, this.request, onResult, () => {});
  }

  override get asCurrentGet(): CurrentGet<Answer | null> | undefined {
    return this.isWrite || this.request.options[requestHeaders.atRevision] !== undefined ? undefined : this;
  }

  /** Does nothing if the call is settled. A get outside a batch may stay unsettled, so that its turn sends it again. */
  succeed(response: Answer | null): void {
    if (this.overlap === undefined || this.isSettled || isWeak(response)) this.deliver(response);
    else this.overlap.gets.onResult(this, response, Number(response?.headers.get(answerHeaders.revision) ?? 0));
  }

  deliver(response: Answer | null): void {
    if (this.isSettled) return;
    this.settle(undefined);
    this.onResult(response);
  }

  /** Rejects with a `JetStreamApiError`, or with an error of the NATS client, which the program gets unchanged. */
  failWith(error: unknown): void {
    if (this.isSettled) return;
    this.bucket.onError(error);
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
