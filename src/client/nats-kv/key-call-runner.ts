/**
 * Runs the calls that have their turn on one key, in order. Consecutive writes travel as one raw batch.
 *
 * All calls of a turn were made before any of them is sent. So once a get has been served, each later one may take effect
 * directly after the last successful call, and its result follows from that call without a request.
 *
 * Invariants:
 * 1. Each call is settled by its deadline, and is not sent after it.
 * 2. The writes that follow one with an unknown outcome ask for a fence.
 * 3. Each write has a session. Otherwise a late copy could apply a write that had failed, after its successors.
 */
import { emptyBytes, highest, lowest, RingraftError, type Timer, takeWhile } from '../../base/index.js';
import {
  callOrderHeader,
  encodeRawBatch,
  formatCallOrder,
  markerHeaders,
  type RawWrite,
  type RawWriteResult,
  rawBatchHeader,
  requestHeaders,
  responseHeaders,
  writeTimesHeader,
} from '../../protocol/wire/index.js';
import type { ClientSession, ClientSessions } from '../core/index.js';
import type { BucketBinding } from './bucket-binding.js';
import { errorOf, errorOfWrite, isMissingKey, isPublishDenied, lacksSessions } from './errors.js';
import { copyOf, type KvCall } from './kv-call.js';
import {
  type BucketKind,
  defaultTimeoutMs,
  headerEntries,
  type KvResponse,
  type Requester,
  textOf,
  timeoutFactor,
} from './requester.js';
import type { NatsHeaders } from './types.js';

/** Covers the headers of a write in a batch, or its error in the response. */
const bytesPerWrite = 1024;
const defaultMaxPayloadBytes = 1024 * 1024;
/** A call that has waited longer tells the node its timeout, even if that is the default. */
const negligibleWaitMs = 100;
const minExpiryIntervalMs = 5;

const hasOption = ({ request }: KvCall, header: string): boolean => request.options[header] !== undefined;

export class KeyCallRunner {
  private readonly bucket: BucketBinding;
  private readonly requester: Requester;
  private readonly key: string;
  private bucketKind: BucketKind | undefined;
  /** What a get would return at this point of the turn, if that is known. */
  private knownGetResult: KvResponse | null | undefined;
  /** Learned in each turn, because a new unique index ends it. */
  private hasWriteTimes = false;
  private needsFence = false;
  private hasRecheckedBucket = false;
  /** Whether puts and deletes may share a batch, which takes the subject of transactions. */
  private canMixOperations = true;
  private timer: Timer | undefined;
  /** The sequences of the writes in flight. */
  private readonly openSequences: (readonly [ClientSession, number])[] = [];

  /** `calls` shrinks to those that are not settled. */
  constructor(
    private calls: readonly KvCall[],
    private readonly sessions: ClientSessions,
  ) {
    const { bucket, request } = calls[0] as KvCall;
    this.bucket = bucket;
    this.requester = bucket.requester;
    this.key = request.key;
  }

  /** Never rejects. If it can, it sends its first request before it returns, so that a `flush` of the program covers it. */
  async run(): Promise<void> {
    const { bucket, key } = this;
    // A single call needs no timer, because each of its requests ends at its deadline.
    if (this.calls.length > 1) this.scheduleDeadlineCheck();
    try {
      while (this.expireCalls()) {
        this.bucketKind ??= bucket.kind;
        if (this.bucketKind !== undefined) await this.sendNext();
        else this.bucketKind = await bucket.fetchBucketKind(key, this.nodeTimeoutMs(this.calls));
        for (const [session, sequence] of this.openSequences.splice(0)) session.openSequences.settle(sequence);
      }
    } catch (error) {
      for (const call of this.calls) call.failWith(error);
    }
    this.timer?.cancel();
  }

  private scheduleDeadlineCheck(): void {
    const { clock } = this.requester;
    const remainingMs = lowest(this.calls.map(({ deadlineMs }) => deadlineMs)) - clock.nowMs();
    this.timer = clock.after(Math.max(minExpiryIntervalMs, remainingMs), () => {
      if (this.expireCalls()) this.scheduleDeadlineCheck();
    });
  }

  /** Fails the calls whose time is up. Returns whether any call remains. */
  private expireCalls(): boolean {
    const nowMs = this.requester.clock.nowMs();
    this.calls = this.calls.filter((call) => this.isLiveOrTimeOut(call, nowMs));
    return this.calls.length > 0;
  }

  private isLiveOrTimeOut(call: KvCall, nowMs = this.requester.clock.nowMs()): boolean {
    if (!call.isSettled && nowMs >= call.deadlineMs) {
      const { happened, timeoutMs } = call;
      call.fail(new RingraftError('TIMEOUT', `no response within ${Math.round(timeoutMs)} ms`, { happened }));
    }
    return !call.isSettled;
  }

  /** The node's share of the longest time that any of the calls has left. */
  private nodeTimeoutMs(calls: readonly KvCall[]): number {
    const remainingMs = highest(calls.map(({ deadlineMs }) => deadlineMs)) - this.requester.clock.nowMs();
    return Math.max(1, Math.round(remainingMs / timeoutFactor));
  }

  private sendNext(): Promise<unknown> | undefined {
    const { calls } = this;
    const firstCall = calls[0] as KvCall;
    if (this.knownGetResult !== undefined && this.isDerivableGet(firstCall))
      return void firstCall.succeed(copyOf(this.knownGetResult));
    if (!firstCall.isWrite && !this.isDerivableGet(firstCall)) {
      return this.sendConcurrently(takeWhile(calls, ({ isWrite }) => !isWrite));
    }
    const batch = firstCall.isWrite ? this.nextBatch() : [];
    return batch.length > 1 ? this.sendBatch(batch) : this.sendOne(firstCall);
  }

  /** A get in an ordered bucket also reports the time of the write. */
  private isDerivableGet(call: KvCall): boolean {
    const isWriteTimeMissing = this.bucketKind?.isOrdered && !this.hasWriteTimes;
    return !call.isWrite && !isWriteTimeMissing && !hasOption(call, requestHeaders.atRevision);
  }

  /** The writes that fit one request, and the gets between them that need none. */
  private nextBatch(): readonly KvCall[] {
    const { operation } = (this.calls[0] as KvCall).request;
    let freeBytes = (this.requester.connection.info?.max_payload ?? defaultMaxPayloadBytes) - bytesPerWrite;
    let isCurrentKnown = this.knownGetResult !== undefined;
    let canMixOperations = this.canMixOperations;
    let isMixed = false;
    return takeWhile(this.calls, (call) => {
      if (!call.isWrite) return isCurrentKnown && this.isDerivableGet(call);
      isCurrentKnown &&= !hasOption(call, requestHeaders.expectedRevision);
      canMixOperations &&= !hasOption(call, requestHeaders.purge);
      isMixed ||= call.request.operation !== operation;
      freeBytes -= call.request.payload.length + bytesPerWrite;
      return freeBytes >= 0 && (canMixOperations || !isMixed);
    });
  }

  private fetchEmptyHeaders(calls: readonly KvCall[]): Promise<NatsHeaders> {
    return this.requester.fetchEmptyHeaders({
      bucket: this.bucket.name,
      key: this.key,
      timeoutMs: this.nodeTimeoutMs(calls),
    });
  }

  private newSessionHeader(): string {
    const session = this.sessions.withCapacityFor(1);
    const sequence = session.takeSequence();
    this.openSequences.push([session, sequence]);
    return session.format([sequence]);
  }

  /**
   * A leaderless bucket may have taken the name, or the node's map may lag. Returns whether the writes are to be sent again
   * once the bucket has been checked.
   */
  private rechecksBucketAfter(writes: readonly KvCall[], error: unknown): boolean {
    if (this.hasRecheckedBucket || !lacksSessions(error)) return false;
    this.hasRecheckedBucket = true;
    this.bucketKind = undefined;
    this.bucket.kind = undefined;
    for (const call of writes) call.happened = 'no';
    return true;
  }

  /** Marks the call as sent, and returns its headers. */
  private markSentAndBuildHeaders(call: KvCall): KvCall['request']['options'] {
    const { options, markers, timeoutMs } = call.request;
    const remainingMs = this.nodeTimeoutMs([call]);
    if (call.isWrite) {
      call.happened = 'unknown';
      call.needsFence ||= this.needsFence;
    }
    return {
      ...options,
      [markerHeaders.markers]: this.bucketKind?.isOrdered ? markers : undefined,
      [markerHeaders.ownTtlMs]: this.bucketKind?.isOrdered ? options[markerHeaders.ownTtlMs] : undefined,
      [callOrderHeader]: call.isWrite ? formatCallOrder([call]) : undefined,
      [requestHeaders.session]: call.isWrite ? this.newSessionHeader() : undefined,
      [requestHeaders.timeoutMs]:
        timeoutMs === undefined && remainingMs > defaultTimeoutMs - negligibleWaitMs ? undefined : remainingMs,
    };
  }

  private async sendConcurrently(calls: readonly KvCall[]): Promise<void> {
    await Promise.all(calls.map((call) => this.sendOne(call)));
    if (calls.length > 1 || !this.isDerivableGet(calls[0] as KvCall)) this.knownGetResult = undefined;
  }

  private async sendOne(call: KvCall): Promise<void> {
    const { requester, key } = this;
    const { operation, payload } = call.request;
    try {
      const headers = requester.newHeaders() ?? (await this.fetchEmptyHeaders([call]));
      if (!this.isLiveOrTimeOut(call)) return;
      const options = this.markSentAndBuildHeaders(call);
      const request = { operation, bucket: this.bucket.name, key, payload, headers, options, hasSession: true };
      this.succeed(call, await requester.request(request, this.nodeTimeoutMs([call])));
    } catch (error) {
      if (!call.isWrite && isMissingKey(error)) this.succeed(call, null);
      else if (!this.rechecksBucketAfter([call], error)) this.fail(call, error);
    }
  }

  private async sendBatch(calls: readonly KvCall[]): Promise<void> {
    const { requester, key } = this;
    const headers = requester.newHeaders() ?? (await this.fetchEmptyHeaders(this.calls));
    const writes = calls.filter((call) => call.isWrite && this.isLiveOrTimeOut(call));
    if (writes.length === 0) return;
    const rawWrites = writes.map((call): RawWrite => {
      const { operation, payload } = call.request;
      return {
        op: operation as RawWrite['op'],
        headers: Object.fromEntries(headerEntries(this.markSentAndBuildHeaders(call))),
        payload,
      };
    });
    const { op } = rawWrites[0] as RawWrite;
    const operation = rawWrites.every((write) => write.op === op) ? op : 'txn';
    const request = { operation, bucket: this.bucket.name, key, headers, options: { [rawBatchHeader]: true } };
    try {
      const { data, isResent } = await requester.request(
        { ...request, payload: encodeRawBatch(rawWrites), hasSession: true },
        this.nodeTimeoutMs(writes),
      );
      this.settleBatch(calls, writes, JSON.parse(textOf(data)) as readonly RawWriteResult[], isResent);
    } catch (error) {
      if (this.rechecksBucketAfter(writes, error)) return;
      if (operation === 'txn' && isPublishDenied(error)) {
        this.canMixOperations = false;
        for (const call of writes) call.happened = 'no';
        return;
      }
      // A get that was sent now could see a write that was called after it.
      for (const call of calls) {
        if (call.isWrite) this.fail(call, error);
        else call.succeed(copyOf(this.knownGetResult ?? null));
      }
    }
  }

  private settleBatch(
    calls: readonly KvCall[],
    writes: readonly KvCall[],
    results: readonly RawWriteResult[],
    isResent?: boolean,
  ): void {
    if (results.length !== writes.length)
      throw errorOf({ message: 'invalid response to a batch', happened: 'unknown' });
    let index = 0;
    for (const call of calls) {
      if (!call.isWrite) call.succeed(copyOf(this.knownGetResult ?? null));
      if (call !== writes[index]) continue;
      const result = results[index++] as RawWriteResult;
      if ('error' in result) this.fail(call, errorOfWrite(result.error, isResent));
      else {
        const headers = new Map<string, string>([[responseHeaders.revision, `${result.revision}`]]);
        if (call.request.markers !== undefined) headers.set(markerHeaders.writtenAtMs, `${result.writtenAtMs ?? 0}`);
        this.succeed(call, { data: emptyBytes, headers });
      }
    }
  }

  private succeed(call: KvCall, response: KvResponse | null): void {
    this.hasWriteTimes ||= response?.headers.has(writeTimesHeader) === true;
    if (this.calls.length > 1 && this.isDerivableGet(call)) this.knownGetResult = copyOf(response);
    else if (call.isWrite && this.knownGetResult !== undefined)
      this.knownGetResult = this.deriveGetAfter(call, response as KvResponse);
    if (call.needsFence) this.needsFence = false;
    call.succeed(response);
  }

  /** What a get would return directly after the write, if its response tells. */
  private deriveGetAfter(write: KvCall, response: KvResponse): KvResponse | null | undefined {
    const { operation, payload } = write.request;
    if (!this.bucketKind?.isOrdered) return operation === 'put' ? { ...response, data: payload } : null;
    if (!response.headers.has(markerHeaders.writtenAtMs)) return undefined;
    const headers = new Map(response.headers).set(markerHeaders.op, operation);
    if (hasOption(write, requestHeaders.purge)) headers.set(markerHeaders.marker, 'purge');
    return { data: payload, headers };
  }

  private fail(call: KvCall, error: unknown): void {
    call.failWith(error);
    this.needsFence ||= call.happened === 'unknown';
    // A failed condition may have seen another client's write.
    if (hasOption(call, requestHeaders.expectedRevision)) this.knownGetResult = undefined;
  }
}
