/**
 * The NATS API: request-reply for clients in any language (docs/api.md). Any node serves any request, through its own
 * direct client.
 *
 * Invariants:
 * 1. Every request with an allowed reply subject gets exactly one response, whatever its content. If it names a node
 *    (`Kv-Node`), only that node responds. The copies of a named request count as one request (named-requests.ts).
 *    A streamed batch or watch may get further responses before its last one.
 * 2. A write without a reply subject is still executed, and its failure is counted and logged. A read without one is ignored.
 * 3. No response goes to one of the cluster's own subjects: a client that may not publish there must not make a node do
 *    so.
 * 4. Every response fits into a message. Untrusted input is never quoted at length.
 */
import {
  append,
  type Clock,
  isRingraftError,
  type Logger,
  type NodeId,
  RingraftError,
  supports,
  systemClock,
} from '../../base/index.js';
import type { RingraftClient } from '../../client/core/index.js';
import { waitsForLeader } from '../../client/routing/index.js';
import type { Bus, BusMessage, BusSubscription } from '../../protocol/transport/index.js';
import {
  type ClusterMap,
  keyBatchHeader,
  levelOf,
  nodeHeader,
  onceHeader,
  type PassOffer,
  queueGroup,
  traceParentIn,
} from '../../protocol/wire/index.js';
import { fixedReception, type Reception } from '../reception/index.js';
import type { Watches } from '../watch/index.js';
import {
  type Admission,
  type AdmissionLimits,
  type RequestHandler,
  type Ticket,
  usualLimits,
  waitingLimits,
} from './admission.js';
import { Cancellations, cancelKeyOf } from './cancellations.js';
import { serveDiscovery } from './discovery.js';
import type { Endpoint, SendEarly, Serving } from './endpoint.js';
import { endpoints } from './endpoints.js';
import { isCountingFind } from './find.js';
import { Keepalives } from './keepalives.js';
import { LeaderlessSubjects } from './leaderless-subjects.js';
import { LongRequest, type LongRequestParts, type Received, type Served } from './long-request.js';
import { forbiddenReplyReason } from './lost-writes.js';
import { NamedRequests } from './named-requests.js';
import { PlainRequests } from './plain-requests.js';
import { RangeReads } from './range-reads.js';
import { formOf, peek, statedTimeoutOf, type Target, targetOf, workOf } from './request.js';
import { Responder } from './responder.js';
import { type Answer, errorAnswer, errorText } from './response.js';
import { EndpointCounter, type EndpointStatistics } from './statistics.js';
import type { Tracer } from './traces.js';
import { WatchAdmission } from './watch-admission.js';
import { writerSource } from './writers.js';

export type ServiceOptions = {
  /** The first token or tokens of the API's subjects. The configuration defaults it to `kv`. */
  readonly prefix: string;
  readonly cluster: string;
  readonly version: string;
  readonly nodeId: NodeId;
  readonly clock?: Clock;
  /**
   * The node's cluster map. Without it, the service issues no tokens for at-most-once requests (`named-requests.ts`).
   */
  readonly map?: () => ClusterMap;
  readonly reception?: Reception;
  readonly limits?: AdmissionLimits;
  /** The memory of the requests that wait for admission. */
  readonly maxQueuedBytes?: number;
  readonly logger?: Logger;
  /** The admission limits for long polls. */
  readonly waitingLimits?: AdmissionLimits;
  readonly watches: Pick<Watches, 'ask' | 'stop' | 'shardCount'>;
  /** Receives a span for each request that is part of a distributed trace. Absent if tracing is off. */
  readonly tracer?: Tracer | undefined;
};

export type Service = {
  /** Stops accepting requests, and resolves when those in flight are answered. Idempotent. */
  stop(): Promise<void>;
  /** The statistics of each endpoint since the start. */
  readonly statistics: readonly EndpointStatistics[];
  /** Shared with the node's JetStream API. */
  readonly responder: Responder;
  readonly ranges: Pick<RangeReads, 'counters'>;
};

/** Starts serving at once. The caller owns the bus and the client, and closes them after `stop`. */
export function startService(bus: Bus, client: RingraftClient, options: ServiceOptions): Service {
  return new KvService(bus, client, options);
}

/** An endpoint, with its handler for admission control. */
type Route = Served & RequestHandler;

const narrowestForm = 'a request with the key in the subject gets the smallest response';

class KvService implements Service {
  private readonly clock: Clock;
  private readonly nodeId: NodeId;
  private readonly tracer: Tracer | undefined;
  private readonly served: readonly Route[];
  private readonly counters: ReadonlyMap<string, EndpointCounter>;
  readonly responder: Responder;
  readonly ranges: RangeReads;
  private readonly watchAdmission: WatchAdmission;
  private readonly longRequests: LongRequestParts;
  private readonly watches: ServiceOptions['watches'];
  private readonly beats: Keepalives;
  private readonly cancellations = new Cancellations();
  private readonly leaderless: LeaderlessSubjects;
  private readonly named: NamedRequests;
  private readonly keepsCallOrder: () => boolean;
  private readonly plain: PlainRequests;
  private readonly subscriptions: BusSubscription[] = [];
  private readonly newWriter = writerSource(() => this.bus.newInbox());
  /** Includes the requests that wait for admission. */
  private inFlight = 0;
  private stopping: Promise<void> | undefined;
  private onIdle: () => void = () => {};

  constructor(
    private readonly bus: Bus,
    private readonly client: RingraftClient,
    options: ServiceOptions,
  ) {
    const { prefix, cluster, version, nodeId, reception = fixedReception(bus) } = options;
    this.nodeId = nodeId;
    this.tracer = options.tracer;
    this.clock = options.clock ?? systemClock;
    this.responder = new Responder(bus, {
      ...options,
      clock: this.clock,
      limits: options.limits,
      isShardDown: () => waitsForLeader(client),
    });
    this.plain = new PlainRequests({
      client,
      clock: this.clock,
      responder: this.responder,
      settle: this.onSettled,
      finish: (received, error) => this.finish(received, error),
    });
    this.ranges = new RangeReads(this.clock, options.limits ?? usualLimits, this.responder.queued);
    this.watchAdmission = new WatchAdmission(this.clock, options.waitingLimits ?? waitingLimits, this.responder.queued);
    const { responder, cancellations, onSettled } = this;
    this.longRequests = { bus, nodeId, responder, cancellations, onSettled, longPolls: this.watchAdmission.longPolls };
    this.leaderless = new LeaderlessSubjects(options.map);
    this.keepsCallOrder = () => options.map !== undefined && supports(levelOf(options.map()), 'callOrder');
    this.watches = options.watches;
    this.beats = new Keepalives(bus, this.clock, nodeId, (subject) => this.responder.mayAnswer(subject));
    this.served = endpoints.map((endpoint) => {
      const subjectRoot = `${prefix}.${endpoint.name}.`;
      const queue = endpoint.isForOne ? '' : queueGroup;
      return this.routeOf({
        endpoint,
        subjectRoot,
        counter: new EndpointCounter(endpoint.name, `${subjectRoot}>`, queue),
      });
    });
    this.counters = new Map(this.served.map(({ endpoint, counter }) => [endpoint.name, counter]));
    this.named = new NamedRequests({
      bus,
      cluster,
      nodeId,
      mayAnswer: (subject) => this.responder.mayAnswer(subject),
      execute: (message) => {
        const served = this.servedAt(message);
        if (served !== undefined) this.receive(served, message);
      },
      refuse: (message, reason) => this.refuse(message, reason),
    });
    this.subscriptions.push(this.named.listen());
    for (const served of this.served) {
      const handle = (message: BusMessage): void =>
        message.headers?.[onceHeader] === undefined ? this.receive(served, message) : this.named.receive(message);
      const subjects = [
        served.counter.subject,
        ...(served.endpoint.limitsKeys ? [`${prefix}.${served.endpoint.name}`] : []),
      ];
      const ofBucket = (bucket: string) => [served.subjectRoot + bucket, `${served.subjectRoot}${bucket}.>`];
      const reach = served.endpoint.readsRange || served.endpoint.waits ? 'every-node' : 'receiver';
      for (const subject of subjects) {
        const subjectsOf = subject === served.counter.subject ? ofBucket : undefined;
        this.subscriptions.push(reception.subscribe(reach, subject, queueGroup, handle, subjectsOf));
        if (!served.endpoint.isForOne) continue;
        this.subscriptions.push(bus.subscribe('client', subject, (message) => this.receiveNamed(served, message)));
      }
    }
    const startedAtMs = this.clock.wallMs();
    const identity = { id: `${cluster}-${nodeId}`, version, metadata: { cluster, node: nodeId }, startedAtMs };
    const discovery = serveDiscovery(
      bus,
      identity,
      () => this.statistics,
      (replyTo) => this.responder.mayAnswer(replyTo),
      () => this.offer(prefix, options.map?.()),
    );
    append(this.subscriptions, discovery);
  }

  private routeOf(served: Served): Route {
    return {
      ...served,
      timeoutOf: (message) => statedTimeoutOf(served, message),
      start: (message, ticket, waitedMs) => this.begin(served, message, ticket, waitedMs),
      refuse: (message, error, waitedMs) => {
        const target = targetOf(message.subject, served.subjectRoot);
        const received = this.receivedOf(served, target, message, this.clock.nowMs() - waitedMs);
        this.finish(received, this.replyError(received, error));
      },
    };
  }

  private offer(prefix: string, map: ClusterMap | undefined): PassOffer {
    const hasPass = map !== undefined && supports(levelOf(map), 'namedRequests');
    return { prefix, nodes: map?.nodes.length ?? 1, ...(hasPass && { pass: this.named.pass }) };
  }

  private servedAt({ subject }: BusMessage): Route | undefined {
    return this.served.find(({ subjectRoot }) => `${subject}.`.startsWith(subjectRoot));
  }

  private refuse(message: BusMessage, reason: string): void {
    const { replyTo, subject } = message;
    const served = this.servedAt(message);
    if (served === undefined || !this.accepts(served, message)) return;
    const form = formOf(served.endpoint, targetOf(subject, served.subjectRoot), message);
    this.replyError({ subject, replyTo, form }, new RingraftError('BAD_REQUEST', reason));
  }

  get statistics(): readonly EndpointStatistics[] {
    return this.served.map(({ counter }) => counter.snapshot());
  }

  private servingFor({ subject, replyTo }: Received, cancelKey: string | undefined): Serving {
    return {
      client: this.client,
      clock: this.clock,
      maxPayloadBytes: this.bus.maxPayloadBytes,
      newWriter: this.newWriter,
      watches: this.watches,
      beats: this.beats,
      ranges: this.ranges,
      keepsCallOrder: this.keepsCallOrder,
      cancellations: this.cancellations,
      cancelKey,
      count: this.count,
      onLostWrite:
        replyTo === undefined ? (error) => this.responder.lostWrites.note(subject, errorText(error)) : undefined,
    };
  }

  /** Every node receives this message, and only the one that it names responds. */
  private receiveNamed(served: Route, message: BusMessage): void {
    this.cancellations.receive(message, served.subjectRoot);
    const { [nodeHeader]: named, ...headers } = message.headers ?? {};
    if (named === this.nodeId) this.receive(served, { ...message, headers });
  }

  private receive(served: Route, message: BusMessage): void {
    if (served.endpoint.isForOne && message.headers?.[nodeHeader] !== undefined) return;
    if (!this.accepts(served, message)) return;
    this.inFlight++;
    // Admission comes before parsing, so that a refusal costs less than the work.
    this.admissionOf(served, message).submit(served, message);
  }

  /** Applies invariants 2 and 3. */
  private accepts({ endpoint }: Served, { subject, replyTo }: BusMessage): boolean {
    if (replyTo === undefined) return !endpoint.isRead;
    if (this.responder.mayAnswer(replyTo)) return true;
    if (!endpoint.isRead) this.responder.lostWrites.note(subject, forbiddenReplyReason);
    return false;
  }

  private receivedOf(served: Served, target: Target, message: BusMessage, beganMs: number): Received {
    const { subject, replyTo } = message;
    const form = formOf(served.endpoint, target, message);
    const parent = this.tracer && traceParentIn(message.headers?.traceparent);
    return { served, replyTo, form, beganMs, subject, ...(parent && { traced: { parent, bucket: target.bucket } }) };
  }

  /** After this call only the parsed request is retained, not the message, because the response may take long. */
  private begin(served: Served, message: BusMessage, ticket: Ticket, waitedMs: number): void {
    const beganMs = this.clock.nowMs() - waitedMs;
    if (this.plain.begin(served, message, ticket, beganMs)) return;
    const { endpoint } = served;
    const target = targetOf(message.subject, served.subjectRoot);
    const received = this.receivedOf(served, target, message, beganMs);
    const { form } = received;
    let answer: Promise<Answer>;
    try {
      const cancelKey = cancelKeyOf(message, served.subjectRoot);
      const serving = this.servingFor(received, cancelKey);
      const work = workOf(endpoint, target, form, message, waitedMs);
      ticket.grow(work.weight);
      if ('wait' in work) {
        const request = new LongRequest(this.longRequests, received, ticket, cancelKey);
        work.wait(serving, request);
        if (cancelKey !== undefined) this.cancellations.add(cancelKey, request);
        return;
      }
      if ('run' in work) answer = work.run(serving);
      else answer = work.stream(serving, this.earlySender(received, ticket));
    } catch (error) {
      answer = Promise.reject(error);
    }
    void this.onSettled(received, ticket, answer);
  }

  private earlySender({ replyTo }: Received, ticket: Ticket): SendEarly {
    return ({ payload, headers }, weight) => {
      ticket.shrink(weight);
      if (replyTo !== undefined) this.responder.sendSmall(replyTo, payload, { headers });
    };
  }

  private readonly count: Serving['count'] = (endpoint, tookMs, error) => {
    if (error !== undefined) this.responder.refusals.note(error.code);
    if (endpoint !== undefined) this.counters.get(endpoint)?.count(tookMs, error && errorText(error));
  };

  private admissionOf(served: Served, message: BusMessage): Admission {
    const { name, waits, readsRange } = served.endpoint;
    if (waits === true) return this.watchAdmission.of(served, message);
    if (readsRange === true) {
      const isCount = name === 'count' || (name === 'find' && peek(served, message, isCountingFind) === true);
      return isCount ? this.ranges.counts : this.ranges.pages;
    }
    if (name === 'txn' && message.headers?.[keyBatchHeader] === undefined) return this.responder.transactions;
    if (this.leaderless.has(message.subject, served.subjectRoot)) return this.responder.leaderless;
    return name === 'renew' ? this.responder.renewals : this.responder.admission;
  }

  /** Only operating errors become responses. Any other error is a bug, and stops the node. */
  private readonly onSettled = (received: Received, ticket: Ticket, answer: Promise<Answer>): Promise<void> =>
    this.end(received, ticket, answer);

  private async end(received: Received, ticket: Ticket, answer: Promise<Answer>): Promise<void> {
    const { served, replyTo } = received;
    let error: string | undefined;
    try {
      let message: Answer;
      try {
        message = await answer;
      } finally {
        ticket.leave();
      }
      error = await this.reply(served.endpoint, replyTo, message);
    } catch (cause) {
      error = this.replyError(received, cause);
    }
    this.finish(received, error);
  }

  /** `error` is the text of the request's error, if it failed. */
  private finish({ served, beganMs, traced }: Received, error: string | undefined): void {
    const tookMs = this.clock.nowMs() - beganMs;
    served.counter.count(tookMs, error);
    if (traced !== undefined) {
      const beganAtMs = this.clock.wallMs() - tookMs;
      this.tracer?.note({ ...traced, name: served.endpoint.name, beganAtMs, tookMs, error });
    }
    this.inFlight--;
    if (this.inFlight === 0) this.onIdle();
  }

  private reply(endpoint: Endpoint, replyTo: string | undefined, answer: Answer): Promise<undefined> | undefined {
    return replyTo === undefined ? undefined : this.responder.send(replyTo, answer, endpoint.isRead, narrowestForm);
  }

  /** Sends an error response, and returns its text for the statistics. */
  private replyError(
    { subject, replyTo, form }: Pick<Received, 'subject' | 'replyTo' | 'form'>,
    cause: unknown,
  ): string {
    if (!isRingraftError(cause)) throw cause;
    this.responder.refusals.note(cause.code);
    const { payload, headers, text } = errorAnswer(form, cause);
    if (replyTo === undefined) this.responder.lostWrites.note(subject, text);
    else this.bus.publish('client', replyTo, payload, { headers });
    return text;
  }

  stop(): Promise<void> {
    this.stopping ??= this.drain().finally(() => this.responder.lostWrites.flush());
    return this.stopping;
  }

  private async drain(): Promise<void> {
    this.responder.queued.stoppingSinceMs = this.clock.nowMs();
    // Draining serves the requests that NATS has already sent here, since no other node will get them.
    await Promise.all(this.subscriptions.map((subscription) => subscription.drain()));
    this.watches.stop();
    this.beats.stop();
    if (this.inFlight === 0) return;
    await new Promise<void>((resolve) => {
      this.onIdle = resolve;
    });
  }
}
