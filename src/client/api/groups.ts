/**
 * Runs many operations on one bucket, each with its own outcome, in groups as large as a request and its response
 * allow.
 *
 * Invariants:
 * 1. Operations are created only when their group is sent, so a million keys do not need a million objects.
 * 2. An operation whose value did not fit into the response is retried in a smaller group, and finally alone. It has
 *    had no effect, or is safe to repeat.
 */
import { isRingraftError, RingraftError } from '../../base/index.js';
import type { Bus } from '../../protocol/transport/index.js';
import { isReadKind, maxPublicBatch, type OperationResult, type PublicError } from '../../protocol/wire/index.js';
import { isGone, type Settled } from '../core/index.js';
import { BatchCall } from './batch-call.js';
import type { Exchange } from './exchange.js';
import { KeyCall, type Place } from './key-call.js';
import { bytesOf, type KeyRequest, mayRepeat } from './key-request.js';
import { resultOf } from './responses.js';

/** The maximum number of groups of one call in flight. */
const maxGroups = 3;
/** The overhead of a message beyond its operations, and the minimum response size to reserve per operation. */
const surroundingBytes = 1024;
const outcomeBytes = 256;

export type RequestGroupsParts = {
  readonly bus: Bus;
  readonly exchange: Exchange;
  readonly place: Place;
  /** The default timeout of an operation. */
  readonly timeoutMs: number;
};

/** Builds the request at a position of the list. Throws if it is invalid. */
type Make = (at: number) => KeyRequest;
type Member = { readonly at: number; readonly asked: KeyRequest };

const tellsValue = ({ name, operation }: KeyRequest): boolean => isReadKind(operation.kind) || name === 'getdel';

/** A write that may have happened is retried only if it is safe to repeat. */
const mayAskAgain = (asked: KeyRequest, { happened }: PublicError): boolean =>
  tellsValue(asked) && (happened !== 'unknown' || mayRepeat(asked));

const asError = (error: unknown): Error => (error instanceof Error ? error : new Error(String(error)));

export class RequestGroups<T> {
  private readonly outcomes: Settled<T>[];
  /** The operations to put into a later group, because they or their values did not fit. */
  private readonly again: Member[] = [];
  private next = 0;
  /** The group size, adapted to how many results recently fit into a response. */
  private maxSize = maxPublicBatch;

  constructor(
    private readonly parts: RequestGroupsParts,
    private readonly count: number,
    private readonly make: Make,
    private readonly convert: (result: OperationResult, at: number) => T,
  ) {
    this.outcomes = new Array<Settled<T>>(count);
  }

  /** Resolves with all outcomes, in list order. Rejects if the bucket does not exist. */
  async run(): Promise<Settled<T>[]> {
    await Promise.all(Array.from({ length: Math.min(maxGroups, this.count) }, () => this.work()));
    const missing = this.missingBucket();
    if (missing !== undefined) throw missing;
    return this.outcomes;
  }

  /** The NOT_FOUND error of the bucket, if all operations failed with it, apart from invalid ones. */
  private missingBucket(): Error | undefined {
    let missing: Error | undefined;
    for (const outcome of this.outcomes) {
      if (outcome.ok) return undefined;
      if (isGone(outcome.error)) missing ??= outcome.error;
      else if (!isRingraftError(outcome.error, 'BAD_REQUEST') || outcome.error.happened !== 'no') return undefined;
    }
    return missing;
  }

  private async work(): Promise<void> {
    for (;;) {
      const group = this.take();
      if (group.length === 0) return;
      const { forms, bucket } = this.parts.place;
      if (group.length === 1 || forms.isLimited(bucket)) await this.askAlone(group);
      else await this.askTogether(group);
    }
  }

  private take(): readonly Member[] {
    const { maxPayloadBytes } = this.parts.bus;
    const capacityBytes = maxPayloadBytes - surroundingBytes;
    const maxSize = Math.max(1, Math.min(this.maxSize, Math.floor(capacityBytes / outcomeBytes)));
    const group: Member[] = [];
    let bytes = 0;
    while (group.length < maxSize) {
      const member = this.again.pop() ?? this.makeNext();
      if (member === undefined) break;
      bytes += bytesOf(member.asked);
      if (bytes > capacityBytes && group.length > 0) {
        this.again.push(member);
        break;
      }
      group.push(member);
    }
    return group;
  }

  private makeNext(): Member | undefined {
    while (this.next < this.count) {
      const at = this.next++;
      try {
        return { at, asked: this.make(at) };
      } catch (error) {
        this.outcomes[at] = { ok: false, error: asError(error) };
      }
    }
    return undefined;
  }

  private timeOf({ options }: KeyRequest): number {
    return options.timeoutMs ?? this.parts.timeoutMs;
  }

  private async askAlone(group: readonly Member[]): Promise<void> {
    const { exchange, place } = this.parts;
    const ask = async ({ at, asked }: Member): Promise<void> => {
      try {
        const apiCall = new KeyCall(place, asked, (result) => this.convert(result, at));
        this.outcomes[at] = { ok: true, result: await exchange.ask(apiCall, this.timeOf(asked)) };
      } catch (error) {
        this.outcomes[at] = { ok: false, error: asError(error) };
      }
    };
    await Promise.all(group.map(ask));
    this.grow();
  }

  private grow(): void {
    this.maxSize = Math.min(maxPublicBatch, 2 * this.maxSize);
  }

  private async askTogether(group: readonly Member[]): Promise<void> {
    const { exchange, place } = this.parts;
    const apiCall = new BatchCall(
      place,
      group.map(({ asked }) => asked),
    );
    let timeoutMs = 0;
    for (const { asked } of group) timeoutMs = Math.max(timeoutMs, this.timeOf(asked));
    let results: Awaited<ReturnType<typeof exchange.ask<ReturnType<typeof apiCall.read>>>>;
    try {
      results = await exchange.ask(apiCall, timeoutMs);
    } catch (error) {
      if (isRingraftError(error, 'DENIED') && place.forms.isLimited(place.bucket)) await this.askAlone(group);
      else
        for (const member of group) this.outcomes[member.at] = { ok: false, error: errorFor(member, asError(error)) };
      return;
    }
    let roomless = 0;
    for (const [index, member] of group.entries()) {
      const answer = results[index] ?? {};
      if (answer.error?.code === 'TOO_LARGE' && mayAskAgain(member.asked, answer.error)) {
        roomless++;
        this.again.push(member);
      } else {
        this.settle(member, () => resultOf(answer, place.bucket));
      }
    }
    if (roomless > 0) this.maxSize = Math.max(1, Math.min(this.maxSize, group.length - roomless));
    else this.grow();
  }

  private settle({ at }: Member, read: () => OperationResult): void {
    try {
      this.outcomes[at] = { ok: true, result: this.convert(read(), at) };
    } catch (error) {
      this.outcomes[at] = { ok: false, error: asError(error) };
    }
  }
}

/** One operation's error when its whole request failed. A read never gets `happened: 'unknown'`. */
function errorFor({ asked }: Member, error: Error): Error {
  if (!isRingraftError(error) || error.happened === 'no' || !isReadKind(asked.operation.kind)) return error;
  const { code, message, fields } = error;
  return new RingraftError(code, message, { fields, cause: error });
}
