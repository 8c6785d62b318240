/**
 * A single-key request that treats the markers of an ordered bucket as versions, as `ringraft/kv` needs
 * (docs/internals/jetstream.md, "Versions of an ordered bucket"). Nodes accept it only with the key in the subject.
 *
 * Invariant: it fails in a leaderless bucket, so a write never leaves its session.
 */
import { RingraftError } from '../../../base/index.js';
import { defaultTimeoutMs, type KeyCall } from '../../../protocol/calls/index.js';
import type { BusMessage } from '../../../protocol/transport/index.js';
import {
  ConsistencyLevel,
  type Mark,
  markerHeaders,
  markOfName,
  type OperationResult,
  type PublicSingleKeyResponse,
  writeTimesHeader,
} from '../../../protocol/wire/index.js';
import type { ApiBucketTarget } from '../bucket-target.js';
import type { OutgoingMessage } from '../exchange/api-call.js';
import type { WatchedChange } from '../watch/watch-call.js';
import { KeyApiCall } from './key-call.js';
import { headersOf, validateKeyForSubject } from './key-request.js';

/** The internal option that makes a call a marked one. Its value is a `Marking`. */
export const markingOption = Symbol('marking');

/** The values of the headers in `markerHeaders`. Without `markers`, the node treats a marker as a missing key. */
export type Marking = { readonly markers?: 'true' | 'transient'; readonly ownTtlMs?: number | undefined };

/** A get that finds a version in an ordered bucket has all further fields. A write in a raw batch has `writtenAtMs`. */
export type MarkedResult = OperationResult & {
  op?: WatchedChange['op'];
  mark?: Mark;
  writtenAtMs?: number;
  /** Whether raw batches report the times of their writes, which a unique index prevents. */
  hasWriteTimes?: boolean;
};

/** Whether the result of a get shows that it ignored markers. A get that looks for them reports no consistency level. */
export const ignoresMarkers = ({ servedLevel }: MarkedResult): boolean => servedLevel !== ConsistencyLevel.Default;

export const leaderlessError = (bucket: string): RingraftError =>
  new RingraftError(
    'BAD_REQUEST',
    `ringraft/kv cannot open bucket ${bucket}, which is leaderless and has no revisions; use connect from ringraft instead`,
  );

/** Covers the headers of a write in a raw batch, or its error in the response. */
const overheadBytes = 1024;
/** A timeout this close to a node's default is not sent, because a node has a fast path for requests without options. */
const negligibleTimeMs = 100;

export class MarkedApiCall extends KeyApiCall {
  override readonly bytes = this.value.length + overheadBytes;
  /** Set once a node has executed the request successfully. */
  result: MarkedResult | undefined = undefined;

  /** Throws BAD_REQUEST or TOO_LARGE. */
  constructor(
    target: ApiBucketTarget,
    call: KeyCall,
    maxPayloadBytes: number,
    readonly marking: Marking,
  ) {
    super(target, call, maxPayloadBytes);
    const problem = validateKeyForSubject(this.key, this.subject);
    if (problem !== undefined) throw new RingraftError('BAD_REQUEST', problem);
  }

  override get mayBeLeaderless(): boolean {
    return false;
  }

  get isConditional(): boolean {
    return this.options.ifRevision !== undefined;
  }

  headersFor(timeoutMs: number, session?: string, { markers, ownTtlMs } = this.marking): Record<string, string> {
    const isDefault = Math.abs(timeoutMs - defaultTimeoutMs) <= negligibleTimeMs;
    const headers = headersOf(this, isDefault ? undefined : timeoutMs, session);
    if (markers !== undefined) headers[markerHeaders.markers] = markers;
    if (ownTtlMs !== undefined) headers[markerHeaders.ownTtlMs] = String(ownTtlMs);
    return headers;
  }

  override buildMessage(timeoutMs: number, session?: string): OutgoingMessage {
    // Outside a raw batch, markers change nothing for an unconditional put, and would keep it off the fast path.
    const marking = this.name === 'put' && !this.isConditional ? {} : this.marking;
    const headers = this.headersFor(timeoutMs, session, marking);
    return { subject: `${this.subject}.${this.key.toString()}`, payload: this.value, headers };
  }

  override tryOtherForm(): boolean {
    return false;
  }

  override needsFollowUp(): boolean {
    return false;
  }

  override parseResponse(message: BusMessage): MarkedResult {
    const result: MarkedResult = super.parseResponse(message);
    const { headers } = message;
    if (headers?.[markerHeaders.op] === undefined) return result;
    result.op = headers[markerHeaders.op] as WatchedChange['op'];
    result.mark = markOfName(headers[markerHeaders.marker]);
    result.writtenAtMs = Number(headers[markerHeaders.writtenAtMs]);
    result.hasWriteTimes = writeTimesHeader in headers;
    return result;
  }

  override parseResult(response: PublicSingleKeyResponse & Pick<MarkedResult, 'writtenAtMs'>): MarkedResult {
    const { error, writtenAtMs } = response;
    if (error?.option === 'session' || (error ?? response).context != null) throw leaderlessError(this.bucket);
    const result: MarkedResult = super.parseResult(response);
    if (writtenAtMs !== undefined) result.writtenAtMs = writtenAtMs;
    this.result = result;
    return result;
  }
}
