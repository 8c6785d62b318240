/** The definition of an API endpoint: the shape of its requests in each form, and how one is executed. */
import type { Clock, RingraftError } from '../../base/index.js';
import type { ResponseSink, Watches } from '../../node/watch/index.js';
import type { BusMessage } from '../../protocol/transport/index.js';
import type { MapBucket, PublicRequestName } from '../../protocol/wire/index.js';
import type { RouterParts } from '../../router/index.js';
import type { RangeReadAdmission } from './admission/range-read-admission.js';
import type { Cancellations } from './cancellations.js';
import type { ParsedOperation } from './operations.js';
import type { RequestFieldReader } from './requests/fields.js';
import type { RawShape } from './requests/raw-request.js';
import type { EncodedResponse, WireForm } from './responses/response.js';
import type { KeepaliveSubject, Keepalives } from './watch/keepalives.js';
import type { StreamOffer } from './watch/watch-stream.js';

/** A long poll, as an endpoint sees it. `LongPollRequestState` implements it. */
export type LongPollHandle = ResponseSink<EncodedResponse> & {
  /** Attaches a keepalive, which is released when the request is answered. */
  attachKeepalive(keepalive: KeepaliveSubject): void;
  /** Lets the request be answered several times. */
  openStream(offer: StreamOffer): void;
};

/** The dependencies for executing a request. */
export type RequestContext = {
  readonly router: RouterParts;
  readonly clock: Clock;
  readonly maxPayloadBytes: number;
  /** Changes the request's weight in admission control. It must not be called after the response. */
  readonly addWeight: (weight: number) => void;
  /** Returns a writer that no other request has. */
  readonly newWriterId: () => number;
  readonly watches: Pick<Watches, 'watch' | 'shardCount'>;
  readonly keepalives: Keepalives;
  readonly rangeReads: RangeReadAdmission;
  readonly cancellations: Cancellations;
  /** Undefined if the client cannot cancel the request. */
  readonly cancelKey: string | undefined;
  /** Counts an operation of a batch in the statistics of its own endpoint. */
  readonly countOperation: (endpoint: string, elapsedMs: number, error: RingraftError | undefined) => void;
  /** A batch succeeds although its operations fail, so it reports each of their errors here. */
  readonly onItemError: (error: RingraftError, isRead?: boolean) => void;
};

/** Sends a small response that is not the last one. `weight` is what remains of the request's weight. */
export type SendEarly = (response: EncodedResponse, weight: number) => void;

/** A parsed request that has not been executed yet. */
export type PreparedRequest = {
  /** The request's weight in admission control, counted in single-key requests. */
  readonly weight: number;
  /** Whether it must be refused unless its bucket supports sessions. */
  readonly hasSession?: boolean;
} & (
  | { readonly run: (context: RequestContext) => Promise<EncodedResponse> }
  /** One operation, whose result is the response. */
  | { readonly parsed: ParsedOperation }
  /** Like `run`, and may send small responses before the last one. */
  | { readonly stream: (context: RequestContext, sendEarly: SendEarly) => Promise<EncodedResponse> }
  /**
   * Starts a long poll, which responds through `request`, possibly minutes later. It may throw only before the wait has
   * begun.
   */
  | { readonly wait: (context: RequestContext, request: LongPollHandle) => void }
);

/**
 * Returns the request's bucket as the node's map has it, without waiting. `majority` counts the replicas that have a
 * committed write, in the shard with the fewest. It goes through all shards, so only a request that needs it calls it.
 */
export type FindBucket = () => (MapBucket & { readonly majority: () => number }) | undefined;

export type ApiEndpoint = {
  readonly name: string;
  /** A read without a reply subject is not executed. */
  readonly isRead: boolean;
  /**
   * Undefined if the endpoint has no raw form. Its subject then has only the bucket, and its body has the other fields.
   */
  readonly raw: RawShape | undefined;
  readonly requestType: PublicRequestName;
  /** The limit that the requests count against (`admission/endpoint-admissions.ts`). */
  readonly admission: 'keys' | 'renewals' | 'transactions' | 'scans' | 'counts' | 'finds' | 'watches';
  /** The requests are long polls. */
  readonly isLongPoll?: true;
  /** The requests read many keys. */
  readonly readsRange?: true;
  /**
   * Every node receives the request, and the one that `Kv-Node` names responds, so that a client can avoid a silent
   * node. Without that header any one node responds.
   */
  readonly isNodeAddressed?: true;
  /**
   * The subject limits the keys that the body may name: `kv.<name>` allows all, `kv.<name>.<bucket>` those of one
   * bucket, and a key prefix may follow. `kv.<name>.+.<buckets>` allows several buckets.
   */
  readonly subjectLimitsKeys?: true;
  /** A JSON body with a duplicate field is refused, because a second list would silently replace the first. */
  readonly refusesRepeatedFields?: true;
  /** Whether an empty body is a valid request. */
  readonly allowsEmptyBody: boolean;
  /** Parses the request. Throws BAD_REQUEST, also for fields that do not apply to this endpoint. */
  readonly prepare: (
    fields: RequestFieldReader,
    bucket: string,
    form: WireForm,
    prefix: Buffer,
    headers: BusMessage['headers'],
    findBucket: FindBucket,
  ) => PreparedRequest;
};
