/**
 * The NATS API: request-reply for clients in any language (docs/api.md). Any node serves any request, through its own
 * router. `startRequest` shows the way of a request.
 *
 * Invariants:
 * 1. Every request with an allowed reply subject gets exactly one response, whatever its content. If it names a node
 *    (`Kv-Node`), only that node responds. If it names another cluster, it is refused.
 *    The copies of a named request count as one request (at-most-once-requests.ts).
 *    A streamed batch or watch may get further responses before its last one.
 * 2. A write without a reply subject is still executed, and its failure is counted and logged. A read without one is ignored.
 * 3. No response goes to one of the cluster's own subjects: a client that may not publish there must not make a node do
 *    so.
 * 4. Every response fits into a message. Untrusted input is never quoted at length.
 */

import { createHash } from 'node:crypto';
import {
  append,
  type Clock,
  isRingraftError,
  type Logger,
  type NodeId,
  RingraftError,
  systemClock,
} from '../../base/index.js';
import type { Watches } from '../../node/watch/index.js';
import type { Bus, BusMessage, BusSubscription } from '../../protocol/transport/index.js';
import {
  atMostOnceHeader,
  type ClusterMap,
  clusterHeader,
  leaderlessSessionError,
  nodeHeader,
  type OperationResult,
  overloadedHeader,
  parseTraceParent,
  queueGroup,
} from '../../protocol/wire/index.js';
import type { RouterParts } from '../../router/index.js';
import { alwaysSubscribedReception, type Reception } from '../reception/index.js';
import {
  type AdmissionLimits,
  type AdmissionTicket,
  type AdmittedRequestHandler,
  defaultLimits,
  longPollLimits,
} from './admission/admission.js';
import { type AdmissionChooser, admissionChoosers } from './admission/endpoint-admissions.js';
import { LeaderlessSubjects } from './admission/leaderless-subjects.js';
import { RangeReadAdmission } from './admission/range-read-admission.js';
import { WatchAdmission } from './admission/watch-admission.js';
import { AtMostOnceRequests } from './at-most-once-requests.js';
import { Cancellations, cancelKeyOf } from './cancellations.js';
import { serveDiscovery } from './discovery.js';
import type { ApiEndpoint, RequestContext, SendEarly } from './endpoint.js';
import { endpoints } from './endpoints.js';
import { encodeKeyResult, preparePlainRequest } from './key-requests.js';
import { forbiddenReplyReason } from './lost-writes.js';
import { NamedCluster } from './named-cluster.js';
import { type ParsedOperation, usualMissError } from './operations.js';
import {
  findBucketIn,
  parseSubjectTarget,
  prepareRequest,
  type SubjectTarget,
  statedTimeoutOf,
  wireFormOf,
} from './requests/request.js';
import { Responder } from './responder.js';
import { type EncodedResponse, errorResponse, errorText, responseOverheadBytes } from './responses/response.js';
import { EndpointCounter, type EndpointStatistics } from './statistics.js';
import type { Tracer } from './traces.js';
import { Keepalives } from './watch/keepalives.js';
import {
  type EndpointBinding,
  type LongPollDeps,
  LongPollRequestState,
  type ReceivedApiRequest,
} from './watch/long-poll-request.js';

export type ServiceOptions = {
  /** The first token or tokens of the API's subjects. The configuration defaults it to `kv`. */
  readonly prefix: string;
  readonly cluster: string;
  readonly version: string;
  readonly nodeId: NodeId;
  readonly clock?: Clock;
  /**
   * The node's cluster map. Without it, the service issues no tokens for at-most-once requests (`at-most-once-requests.ts`).
   */
  readonly map?: () => ClusterMap;
  readonly reception?: Reception;
  /** Holds the service back while another cluster serves the prefix. Until then it serves only requests for this very node. */
  readonly gate?: {
    whenOpen(prefix: string, begin: () => void): void;
    withheldFor(prefix: string): string | undefined;
  };
  readonly limits?: AdmissionLimits;
  /** The memory of the requests that wait for admission. */
  readonly maxQueuedBytes?: number;
  /** How long a caller is assumed to wait if its request states no timeout. */
  readonly assumedTimeoutMs?: number | undefined;
  readonly logger?: Logger;
  /** The admission limits for long polls. */
  readonly longPollLimits?: AdmissionLimits;
  readonly watches: Pick<Watches, 'watch' | 'stop' | 'shardCount'>;
  /** Receives a span for each request that is part of a distributed trace. Absent if tracing is off. */
  readonly tracer?: Tracer | undefined;
};

export type Service = {
  /** Offers no more passes, and resolves when clients have stopped addressing requests to this node. Call it before `stop`. */
  withdrawPasses(): Promise<void>;
  /** Stops accepting requests, and resolves when those in flight are answered. Idempotent. */
  stop(): Promise<void>;
  /** The statistics of each endpoint since the start. */
  readonly statistics: readonly EndpointStatistics[];
  /** Shared with the node's JetStream API. */
  readonly responder: Responder;
  readonly rangeReadAdmission: Pick<RangeReadAdmission, 'counters'>;
};

/** Starts serving as soon as `gate` allows. The caller owns the bus and the router, and closes them after `stop`. */
export function startService(bus: Bus, router: RouterParts, options: ServiceOptions): Service {
  return new KvService(bus, router, options);
}

/** An endpoint, with its handler for admission control. */
type Route = EndpointBinding & AdmittedRequestHandler & { readonly chooseAdmission: AdmissionChooser };

const subjectsOfRoute = ({ counter, endpoint }: Route, prefix: string): readonly string[] => [
  counter.subject,
  ...(endpoint.subjectLimitsKeys ? [`${prefix}.${endpoint.name}`] : []),
];

const smallestFormHint = 'a request with the key in the subject gets the smallest response';
const rawMissResponse = errorResponse('raw', usualMissError);

class KvService implements Service {
  private readonly clock: Clock;
  private readonly cluster: NamedCluster;
  private isOpen = false;
  private readonly tracer: Tracer | undefined;
  private readonly routes: readonly Route[];
  private readonly endpointCounters: ReadonlyMap<string, EndpointCounter>;
  readonly responder: Responder;
  readonly rangeReadAdmission: RangeReadAdmission;
  private readonly longPollDeps: LongPollDeps;
  private readonly watches: ServiceOptions['watches'];
  private readonly keepalives: Keepalives;
  private readonly cancellations = new Cancellations();
  private readonly leaderlessSubjects: LeaderlessSubjects;
  private readonly currentMap: ServiceOptions['map'];
  private readonly atMostOnce: AtMostOnceRequests;
  private readonly subscriptions: BusSubscription[] = [];
  private readonly newWriterId = writerIdGenerator(() => this.bus.newInbox());
  /** Includes the requests that wait for admission. */
  private inFlight = 0;
  /** Under overload one error refuses thousands of requests, and encoding it would be much of their cost. */
  private lastError:
    | { cause: RingraftError; form: ReceivedApiRequest['form']; response: ReturnType<typeof errorResponse> }
    | undefined;
  private stopPromise: Promise<void> | undefined;
  private onIdle: () => void = () => {};

  constructor(
    private readonly bus: Bus,
    private readonly router: RouterParts,
    options: ServiceOptions,
  ) {
    const { prefix, cluster, nodeId, reception = alwaysSubscribedReception(bus) } = options;
    this.cluster = new NamedCluster(cluster, nodeId);
    this.tracer = options.tracer;
    this.clock = options.clock ?? systemClock;
    this.responder = new Responder(bus, {
      ...options,
      clock: this.clock,
      limits: options.limits,
      isShardDown: () => router.waitsForLeader,
    });
    this.rangeReadAdmission = new RangeReadAdmission(
      this.clock,
      options.limits ?? defaultLimits,
      this.responder.queueBudget,
    );
    const watchAdmission = new WatchAdmission(
      this.clock,
      options.longPollLimits ?? longPollLimits,
      this.responder.queueBudget,
    );
    const { responder, cancellations } = this;
    const onSettled = this.sendOutcome.bind(this);
    this.longPollDeps = { bus, nodeId, responder, cancellations, onSettled, longPolls: watchAdmission.longPolls };
    this.currentMap = options.map;
    this.leaderlessSubjects = new LeaderlessSubjects(options.map);
    this.watches = options.watches;
    this.keepalives = new Keepalives(bus, this.clock, nodeId, (subject) => this.responder.isReplyAllowed(subject));
    const { rangeReadAdmission, leaderlessSubjects } = this;
    const choosers = admissionChoosers({ responder, rangeReadAdmission, watchAdmission, leaderlessSubjects });
    this.routes = endpoints.map((endpoint) => {
      const subjectRoot = `${prefix}.${endpoint.name}.`;
      const queue = endpoint.isNodeAddressed ? '' : queueGroup;
      const counter = new EndpointCounter(endpoint.name, `${subjectRoot}>`, queue);
      return this.routeOf({ endpoint, subjectRoot, counter }, choosers[endpoint.admission]);
    });
    this.endpointCounters = new Map(this.routes.map(({ endpoint, counter }) => [endpoint.name, counter]));
    this.atMostOnce = new AtMostOnceRequests({
      bus,
      clock: this.clock,
      cluster,
      nodeId,
      isReplyAllowed: (subject) => this.responder.isReplyAllowed(subject),
      execute: (message) => {
        const route = this.routeFor(message);
        if (route !== undefined) this.receive(route, message);
      },
      refuse: (message, reason) => this.refuse(message, reason),
    });
    this.subscriptions.push(this.atMostOnce.listen());
    this.listen(options, reception);
  }

  private listen(options: ServiceOptions, reception: Reception): void {
    const { prefix, cluster, version, nodeId, gate } = options;
    const { bus } = this;
    const begin = (): void => {
      this.isOpen = true;
      for (const route of this.routes) this.subscribe(route, prefix, reception);
    };
    if (gate === undefined) begin();
    else gate.whenOpen(prefix, begin);
    for (const route of this.routes.filter(({ endpoint }) => endpoint.isNodeAddressed)) {
      for (const subject of subjectsOfRoute(route, prefix))
        this.subscriptions.push(bus.subscribe('client', subject, (message) => this.receiveAddressed(route, message)));
    }
    const startedAtMs = this.clock.wallMs();
    const identity = {
      id: `${cluster}-${nodeId}`,
      version,
      metadata: { cluster, node: nodeId },
      startedAtMs,
      map: options.map,
    };
    const discovery = serveDiscovery(
      bus,
      identity,
      () => this.statistics,
      (replyTo) => this.responder.isReplyAllowed(replyTo),
      () => (reception.hasBetterCover ? undefined : this.atMostOnce.createPassOffer(prefix, options.map?.())),
      () => gate?.withheldFor(prefix),
    );
    append(this.subscriptions, discovery);
  }

  private subscribe(route: Route, prefix: string, reception: NonNullable<ServiceOptions['reception']>): void {
    const handle = (received: BusMessage): void => {
      const message = this.cluster.accept(received);
      if (message === undefined) this.refuseForOtherCluster(route, received);
      else if (message.headers?.[atMostOnceHeader] === undefined) this.receive(route, message);
      else this.atMostOnce.receive(message);
    };
    const subjectsOfBucket = (bucket: string) => [route.subjectRoot + bucket, `${route.subjectRoot}${bucket}.>`];
    const reach = route.endpoint.readsRange || route.endpoint.isLongPoll ? 'every-node' : 'receiver';
    for (const subject of subjectsOfRoute(route, prefix)) {
      const subjectsOf = subject === route.counter.subject ? subjectsOfBucket : undefined;
      this.subscriptions.push(reception.subscribe(reach, subject, queueGroup, handle, subjectsOf));
    }
  }

  private routeOf(binding: EndpointBinding, chooseAdmission: AdmissionChooser): Route {
    return {
      ...binding,
      chooseAdmission,
      timeoutOf: (message) => statedTimeoutOf(binding, message),
      start: (message, ticket, waitedMs) => this.startRequest(binding, message, ticket, waitedMs),
      refuse: (message, error, waitedMs) => {
        const target = parseSubjectTarget(message.subject, binding.subjectRoot);
        const received = this.toReceivedRequest(binding, target, message, this.clock.nowMs() - waitedMs);
        this.recordRequestEnd(received, this.replyError(received, error));
      },
    };
  }

  private routeFor({ subject }: BusMessage): Route | undefined {
    return this.routes.find(({ subjectRoot }) => `${subject}.`.startsWith(subjectRoot));
  }

  private refuse(message: BusMessage, reason: string): void {
    const { replyTo, subject } = message;
    const route = this.routeFor(message);
    if (route === undefined || !this.mayExecute(route, message)) return;
    const form = wireFormOf(route.endpoint, parseSubjectTarget(subject, route.subjectRoot), message);
    this.replyError({ subject, replyTo, form }, new RingraftError('BAD_REQUEST', reason));
  }

  private refuseForOtherCluster(route: Route, message: BusMessage): void {
    const { replyTo, subject } = message;
    // The node that such a request names has got a copy of its own.
    if (route.endpoint.isNodeAddressed && message.headers?.[nodeHeader] !== undefined) return;
    if (!this.mayExecute(route, message)) return;
    const { name } = this.cluster;
    const form = wireFormOf(route.endpoint, parseSubjectTarget(subject, route.subjectRoot), message);
    const reason = `the request names another cluster, and has reached cluster ${name}; send it again`;
    const { payload, headers, text } = errorResponse(
      form,
      new RingraftError('UNREACHABLE', reason, { happened: 'no' }),
    );
    if (replyTo === undefined) this.responder.lostWrites.record(subject, text);
    else this.bus.publish('client', replyTo, payload, { headers: { ...headers, [clusterHeader]: name } });
  }

  get statistics(): readonly EndpointStatistics[] {
    return this.routes.map(({ counter }) => counter.snapshot());
  }

  private contextFor(
    { subject, replyTo }: ReceivedApiRequest,
    ticket: AdmissionTicket,
    cancelKey: string | undefined,
  ): RequestContext {
    return {
      router: this.router,
      clock: this.clock,
      maxPayloadBytes: this.bus.maxPayloadBytes,
      addWeight: (weight) => ticket.raiseWeight(ticket.weight + weight),
      newWriterId: this.newWriterId,
      watches: this.watches,
      keepalives: this.keepalives,
      rangeReads: this.rangeReadAdmission,
      cancellations: this.cancellations,
      cancelKey,
      countOperation: this.countOperation,
      onItemError: (error, isRead) => {
        this.responder.requestCounts.recordError(error);
        if (replyTo === undefined && !isRead) this.responder.lostWrites.record(subject, errorText(error));
      },
    };
  }

  /** Every node receives this message, and only the one that it names responds. */
  private receiveAddressed(route: Route, message: BusMessage): void {
    this.cancellations.receive(message, route.subjectRoot);
    const accepted = this.cluster.acceptAddressed(message, !this.isOpen);
    if (accepted !== undefined) this.receive(route, accepted);
  }

  private receive(route: Route, message: BusMessage): void {
    if (route.endpoint.isNodeAddressed && message.headers?.[nodeHeader] !== undefined) return;
    if (!this.mayExecute(route, message)) return;
    this.inFlight++;
    if (message.headers?.[overloadedHeader] === 'true') this.responder.queueBudget.lastOverloadMs = this.clock.nowMs();
    // Admission comes before parsing, so that a refusal costs less than the work.
    route.chooseAdmission(route, message).submit(route, message);
  }

  /** Applies invariants 2 and 3. */
  private mayExecute({ endpoint }: EndpointBinding, { subject, replyTo }: BusMessage): boolean {
    if (replyTo === undefined) return !endpoint.isRead;
    if (this.responder.isReplyAllowed(replyTo)) return true;
    if (!endpoint.isRead) this.responder.lostWrites.record(subject, forbiddenReplyReason);
    return false;
  }

  private toReceivedRequest(
    binding: EndpointBinding,
    target: SubjectTarget,
    message: BusMessage,
    startedMs: number,
  ): ReceivedApiRequest {
    const { subject, replyTo } = message;
    const form = wireFormOf(binding.endpoint, target, message);
    const parent = this.tracer && parseTraceParent(message.headers?.traceparent);
    return { binding, replyTo, form, startedMs, subject, trace: parent && { parent, bucket: target.bucket } };
  }

  /**
   * The way of an admitted request: it is parsed, handed to the router, and answered. After this call only the parsed
   * request is retained, not the message, because the response may take long.
   */
  private startRequest(binding: EndpointBinding, message: BusMessage, ticket: AdmissionTicket, waitedMs: number): void {
    const { endpoint, subjectRoot } = binding;
    const target = parseSubjectTarget(message.subject, subjectRoot);
    const { bucket } = target;
    const received = this.toReceivedRequest(binding, target, message, this.clock.nowMs() - waitedMs);
    const onError = (error: unknown): void => void this.sendOutcome(received, ticket, Promise.reject(error));
    try {
      const cancelKey = cancelKeyOf(message, subjectRoot);
      const prepared =
        preparePlainRequest(endpoint, target, message) ??
        prepareRequest(endpoint, target, received.form, message, waitedMs, () =>
          findBucketIn(this.currentMap?.(), bucket),
        );
      // A session is never ignored, because its client resends writes.
      if (prepared.hasSession && this.leaderlessSubjects.buckets.has(bucket)) throw leaderlessSessionError(bucket);
      if ('parsed' in prepared) {
        // The router sends a put to its shard's leader, and resends it until the leader has committed and applied it.
        const { parsed } = prepared;
        const onResult = (result: OperationResult): void => this.sendResult(received, ticket, parsed, result);
        this.router.forwarded.execute(bucket, parsed, { onResult, onError });
        return;
      }
      ticket.raiseWeight(prepared.weight);
      if (endpoint.readsRange) this.responder.requestCounts.counters.rangeReads++;
      const context = this.contextFor(received, ticket, cancelKey);
      if ('wait' in prepared) {
        this.responder.requestCounts.counters.apiOtherRequests++;
        const request = new LongPollRequestState(this.longPollDeps, received, ticket, cancelKey);
        prepared.wait(context, request);
        if (cancelKey !== undefined) this.cancellations.add(cancelKey, request);
      } else if ('run' in prepared) void this.sendOutcome(received, ticket, prepared.run(context));
      else void this.sendOutcome(received, ticket, prepared.stream(context, this.earlySender(received, ticket)));
    } catch (error) {
      onError(error);
    }
  }

  /** Hot path: a small response is sent at once, without a promise. */
  private sendResult(
    received: ReceivedApiRequest,
    ticket: AdmissionTicket,
    parsed: ParsedOperation,
    result: OperationResult,
  ): void {
    const { form, replyTo } = received;
    const outcome = encodeKeyResult(parsed, result, form, this.clock, this.bus.maxPayloadBytes);
    const isRawMiss = outcome === usualMissError && form === 'raw';
    const response = isRawMiss ? rawMissResponse : outcome;
    // Only the causal context of a leaderless result can make the headers long.
    const maxHeaderBytes = responseOverheadBytes + 2 * result.merged.length;
    if (response instanceof RingraftError) void this.sendOutcome(received, ticket, Promise.reject(response));
    else if (isRawMiss || this.responder.canSendImmediately(response.payload.length + maxHeaderBytes)) {
      if (replyTo !== undefined) this.responder.sendSmall(replyTo, response.payload, { headers: response.headers });
      ticket.release();
      this.recordRequestEnd(received, isRawMiss ? rawMissResponse.text : undefined);
    } else void this.sendOutcome(received, ticket, Promise.resolve(response));
  }

  private earlySender({ replyTo }: ReceivedApiRequest, ticket: AdmissionTicket): SendEarly {
    return ({ payload, headers }, weight) => {
      ticket.lowerWeight(weight);
      if (replyTo !== undefined) this.responder.sendSmall(replyTo, payload, { headers });
    };
  }

  private readonly countOperation: RequestContext['countOperation'] = (endpoint, elapsedMs, error) => {
    this.endpointCounters.get(endpoint)?.count(elapsedMs, error && errorText(error));
  };

  /** Only operating errors become responses. Any other error is a bug, and stops the node. */
  private async sendOutcome(
    received: ReceivedApiRequest,
    ticket: AdmissionTicket,
    responsePromise: Promise<EncodedResponse>,
  ): Promise<void> {
    const { binding, replyTo } = received;
    let error: string | undefined;
    try {
      let response: EncodedResponse;
      try {
        response = await responsePromise;
      } finally {
        ticket.release();
      }
      error = await this.reply(binding.endpoint, replyTo, response);
    } catch (cause) {
      error = this.replyError(received, cause);
    }
    this.recordRequestEnd(received, error);
  }

  /** `error` is the text of the request's error, if it failed. */
  private recordRequestEnd({ binding, startedMs, trace }: ReceivedApiRequest, error: string | undefined): void {
    const elapsedMs = this.clock.nowMs() - startedMs;
    binding.counter.count(elapsedMs, error);
    if (trace !== undefined) {
      const beganAtMs = this.clock.wallMs() - elapsedMs;
      this.tracer?.record({ ...trace, name: binding.endpoint.name, beganAtMs, tookMs: elapsedMs, error });
    }
    this.inFlight--;
    if (this.inFlight === 0) this.onIdle();
  }

  private reply(
    endpoint: ApiEndpoint,
    replyTo: string | undefined,
    response: EncodedResponse,
  ): Promise<undefined> | undefined {
    return replyTo === undefined
      ? undefined
      : this.responder.send(replyTo, response, endpoint.isRead, smallestFormHint);
  }

  /** Sends an error response, and returns its text for the statistics. */
  private replyError(
    { subject, replyTo, form }: Pick<ReceivedApiRequest, 'subject' | 'replyTo' | 'form'>,
    cause: unknown,
  ): string {
    if (!isRingraftError(cause)) throw cause;
    this.responder.requestCounts.recordError(cause);
    if (this.lastError?.cause !== cause || this.lastError.form !== form)
      this.lastError = { cause, form, response: errorResponse(form, cause) };
    const { payload, headers, text } = this.lastError.response;
    if (replyTo === undefined) this.responder.lostWrites.record(subject, text);
    else this.bus.publish('client', replyTo, payload, { headers });
    return text;
  }

  withdrawPasses(): Promise<void> {
    return this.atMostOnce.withdrawPasses();
  }

  stop(): Promise<void> {
    this.stopPromise ??= this.drain().finally(() => this.responder.lostWrites.flush());
    return this.stopPromise;
  }

  private async drain(): Promise<void> {
    this.responder.queueBudget.stoppingSinceMs = this.clock.nowMs();
    // Draining serves the requests that NATS has already sent here, since no other node will get them.
    await Promise.all(this.subscriptions.map((subscription) => subscription.drain()));
    this.watches.stop();
    this.keepalives.stop();
    if (this.inFlight === 0) return;
    await new Promise<void>((resolve) => {
      this.onIdle = resolve;
    });
  }
}

/**
 * Writers for batches that state no order. Each has its own, so that its fences refuse no write of another request.
 * `uniqueText` is called once, and returns a text that no other process has.
 */
function writerIdGenerator(uniqueText: () => string): () => number {
  let lastWriterId: number | undefined;
  return () => {
    lastWriterId ??= createHash('sha256').update(uniqueText()).digest().readUIntBE(0, 6);
    lastWriterId = 1 + (lastWriterId % (2 ** 48 - 1));
    return lastWriterId;
  };
}
