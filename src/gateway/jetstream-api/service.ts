/**
 * JetStream compatibility: serves a domain (`$JS.<domain>.API`), the default subjects, or both, so that JetStream
 * key-value clients read and write Ringraft buckets. One node receives the writes (receiver/election.ts).
 *
 * Invariants:
 * 1. Every request with an allowed reply subject gets exactly one response, except a pull request and a batch. An unsupported request
 *    is refused with a message that says what to do instead.
 * 2. A write without a reply subject is still executed, and so is an answer to flow control. Any other request without
 *    one is ignored. The failure of such a write is counted and logged.
 * 3. Without a domain, a write has no prefix, and `$JS.API.$KV.>` is no request. Executing it would get past permissions
 *    that deny the key. Refusing it would report a failure for a write that succeeds, because an account that imports
 *    `$JS.API.>` and `$KV.>` under one prefix sends each write to both.
 */
import { isRingraftError, type Logger, type RingraftError } from '../../base/index.js';
import { flowControlPrefix, flowControlVerb, jetStreamApiPrefix } from '../../protocol/config/index.js';
import type { Bus, BusMessage, BusSubscription } from '../../protocol/transport/index.js';
import { queueGroup, type UnservedApi } from '../../protocol/wire/index.js';
import type { RouterParts } from '../../router/index.js';
import {
  type AdmissionTicket,
  type AdmittedRequestHandler,
  forbiddenReplyReason,
  type Responder,
} from '../api/index.js';
import { alwaysSubscribedReception, type Reception } from '../reception/index.js';
import { ConsumerRegistry, type ConsumerRegistryDeps } from './consumers/consumer-registry.js';
import { maxPullRequestBytes } from './consumers/pull-request.js';
import { DefaultSubjects } from './default-subjects.js';
import { unsupported } from './errors.js';
import { WriteSequencer } from './ordering/write-sequencer.js';
import { ReceiverElection, type ReceiverElectionDeps, receiveOnEveryNode } from './receiver/election.js';
import type { WriteSink } from './receiver/intake.js';
import { WriteSubjects } from './receiver/write-subjects.js';
import {
  errorResponse,
  handleRequest,
  isFlowControl,
  isGet,
  isNonWriteRequest,
  isPull,
  isSearch,
  type JetStreamHandlerDeps,
} from './requests.js';
import { apiResponse, type JetStreamResponse, reportsFailure } from './responses.js';
import { ShardedBucketCounter } from './sharded-bucket-counter.js';
import { streamNameOf } from './streams.js';

export type JetStreamOptions = {
  readonly domain: string | undefined;
  /** Whether to serve the default subjects too. */
  readonly isDefault?: boolean | undefined;
  /** Called when the node leaves the default subjects to another cluster. */
  readonly onOtherCluster?: ((cluster: string) => void) | undefined;
  readonly managesBuckets?: boolean | undefined;
  /** Shared with the NATS API, so that the same admission limits cover both. */
  readonly responder: Responder;
  readonly logger: Logger;
  readonly reception?: Reception;
  /** Without it, the service takes part in no election, and always receives writes. */
  readonly node?: Pick<ReceiverElectionDeps, 'nodeId' | 'map'>;
  readonly delivery: Pick<ConsumerRegistryDeps, 'leaf' | 'watches' | 'clock' | 'cluster' | 'maxBytes'>;
};

export type JetStreamApi = {
  readonly counters: Readonly<Record<string, number>>;
  readonly receivesOrderedWrites: boolean;
  /** The configured subjects that a real JetStream has. */
  unserved(): readonly UnservedApi[];
  onMap(): void;
  /** Stops accepting requests, and resolves when those in flight are answered. Idempotent. */
  stop(): Promise<void>;
};

/** Starts serving at once. The caller owns the bus and the router, and closes them after `stop`. */
export const startJetStream = (bus: Bus, router: RouterParts, options: JetStreamOptions): JetStreamApi =>
  new JetStreamService(bus, router, options);

/** The subjects of a domain, or the default ones. */
type ApiRoute = {
  readonly handlerDeps: JetStreamHandlerDeps;
  /** The subject without the API's prefix. */
  readonly apiSubjectOf: (message: BusMessage) => string;
  readonly readHandler: AdmittedRequestHandler;
  readonly writeHandler: AdmittedRequestHandler;
};

/** This many pull requests and answers to flow control at a time skip admission: a refusal stalls a reader. */
const maxFlowRequestsInFlight = 8192;
const smallerResponseHint = 'a direct get (allow_direct) has the smallest response';
const ignoredPrefix = `${jetStreamApiPrefix(undefined)}$KV.`;

const isDefaultSubjectWrite = ({ subject }: BusMessage): boolean => subject.startsWith('$KV.');

/**
 * nats-server sets up a mirror or a source with such a request, and shows the error in its stream's info. Without a response,
 * the stream would just stay empty. This fixed text is all that a node sends to these otherwise reserved subjects.
 */
const isFromMirror = (apiSubject: string, replyTo: string): boolean =>
  apiSubject.startsWith('CONSUMER.') && /^\$JSC\.R\.\w+$/.test(replyTo);
const mirrorRefusal = apiResponse(
  'CONSUMER.CREATE',
  unsupported('CONSUMER.CREATE', 'a JetStream stream cannot mirror or source a Ringraft bucket'),
);

function warnOfSameDomain(bus: Bus, domain: string, logger: Logger): void {
  if (bus.streamDomain !== domain) return;
  const message = `nats-server has the JetStream domain ${domain} itself, so this cluster cannot serve JetStream clients in it`;
  logger.warn({ domain }, `${message}: set jetstreamDomain to a different name`);
}

const defaultSubjectsTaken: UnservedApi = {
  cause: 'jetstreamDefault',
  text: "JetStream's default subjects, because NATS has JetStream itself. Use jetstreamDomain, or turn JetStream off and restart the nodes",
};
const domainTaken: UnservedApi = {
  cause: 'jetstreamDomain',
  text: 'JetStream clients, because NATS has a JetStream domain of the same name. Set jetstreamDomain to another',
};

export class JetStreamService implements JetStreamApi {
  readonly unserved: JetStreamApi['unserved'];
  private readonly election: ReceiverElection | undefined;
  private readonly consumers: ConsumerRegistry;
  private readonly responder: Responder;
  private readonly subscriptions: Pick<BusSubscription, 'drain'>[] = [];
  /** Includes the requests that wait for admission. */
  private inFlight = 0;
  private flowInFlight = 0;
  private readonly writeCounts = { pending: 0, succeeded: 0 };
  private stopping: Promise<void> | undefined;
  private onIdle: () => void = () => {};

  constructor(bus: Bus, router: RouterParts, options: JetStreamOptions) {
    const { domain, isDefault, onOtherCluster, managesBuckets = false, responder, logger, delivery } = options;
    const canReplyTo = (subject: string): boolean => responder.isReplyAllowed(subject);
    const consumers = new ConsumerRegistry({
      ...delivery,
      bus,
      router,
      logger,
      canReplyTo,
      nodeId: options.node?.nodeId,
    });
    this.consumers = consumers;
    this.responder = responder;
    const writeSequencer = new WriteSequencer(router);
    const { clock, watches } = delivery;
    const bucketCounter = new ShardedBucketCounter(router, clock);
    const routeFor = (domain: string | undefined): ApiRoute =>
      this.routeOf({
        router,
        domain,
        consumers,
        writeSequencer,
        managesBuckets,
        bucketCounter,
        clock,
        servers: bus,
        deliveryServers: delivery.leaf && bus,
        orderedReads: watches.ordered,
      });
    const [domainRoute, defaultRoute] = [routeFor(domain), routeFor(undefined)];
    const { reception = alwaysSubscribedReception(bus), node } = options;
    const subjects = new WriteSubjects();
    const handle = (message: BusMessage): void => {
      if (!message.subject.startsWith(ignoredPrefix)) this.receive(defaultRoute, message);
    };
    const defaultSubjects = isDefault
      ? new DefaultSubjects({
          ...delivery,
          bus,
          logger,
          canReplyTo,
          reception,
          writeSubjects: subjects,
          handle,
          onOtherCluster,
        })
      : undefined;
    this.unserved = () => [
      ...(defaultSubjects?.hasFoundJetStream ? [defaultSubjectsTaken] : []),
      ...(domain !== undefined && bus.streamDomain === domain ? [domainTaken] : []),
    ];
    if (defaultSubjects !== undefined) this.subscriptions.push(defaultSubjects);
    if (domain !== undefined) {
      warnOfSameDomain(bus, domain, logger);
      const subjectPrefix = jetStreamApiPrefix(domain);
      const handleOther = (message: BusMessage): void => this.receive(domainRoute, message);
      this.subscribeInDomain(reception, subjectPrefix, handleOther);
      subjects.add(`${subjectPrefix}$KV.>`, queueGroup, { subject: `${subjectPrefix}>`, handleOther });
    }
    const sink: WriteSink = {
      execute: (message, arrival) => {
        const write = arrival === undefined ? message : { arrival, ...message };
        if (isDefaultSubjectWrite(write)) defaultSubjects?.receive(write);
        else this.receive(domainRoute, write);
      },
      refuse: (write, error) => this.receive(isDefaultSubjectWrite(write) ? defaultRoute : domainRoute, write, error),
      progress: () => this.writeCounts,
      isBusy: () => responder.keyRequestAdmission.load > 0,
    };
    this.election = node && new ReceiverElection({ ...delivery, ...node, bus, logger, reception, subjects, sink });
    if (node === undefined) this.subscriptions.push(receiveOnEveryNode({ subjects, reception, sink }));
  }

  onMap(): void {
    this.election?.onMap();
  }

  get receivesOrderedWrites(): boolean {
    return this.election?.getsWrites === true;
  }

  get counters(): Readonly<Record<string, number>> {
    return { jetstreamReceiver: Number(this.election?.isReceiver === true) };
  }

  /** NATS cannot subtract the writes from a wildcard, so the parts that every node serves are listed. */
  private subscribeInDomain(reception: Reception, subjectPrefix: string, handle: (message: BusMessage) => void): void {
    const directGetSubjectsOf = (bucket: string) =>
      ['', '.>'].map((suffix) => `${subjectPrefix}DIRECT.GET.${streamNameOf(bucket)}${suffix}`);
    this.subscriptions.push(
      reception.subscribe('receiver', `${subjectPrefix}DIRECT.>`, queueGroup, handle, directGetSubjectsOf),
    );
    for (const suffix of ['INFO', 'STREAM.>', 'CONSUMER.>'])
      this.subscriptions.push(reception.subscribe('every-node', subjectPrefix + suffix, queueGroup, handle));
  }

  private routeOf(handlerDeps: JetStreamHandlerDeps): ApiRoute {
    const [subjectPrefix, flowPrefix] = [jetStreamApiPrefix(handlerDeps.domain), flowControlPrefix(handlerDeps.domain)];
    const apiSubjectOf = ({ subject }: BusMessage): string => {
      if (subject.startsWith(flowPrefix)) return flowControlVerb + subject.slice(flowPrefix.length);
      return subject.startsWith(subjectPrefix) ? subject.slice(subjectPrefix.length) : subject;
    };
    const readHandler: AdmittedRequestHandler = {
      start: (message, ticket) => this.startRequest(handlerDeps, apiSubjectOf(message), message, ticket),
      refuse: (message, error) => this.refuse(apiSubjectOf(message), message.replyTo, error),
    };
    return { handlerDeps, apiSubjectOf, readHandler, writeHandler: { ...readHandler, isOrdered: true } };
  }

  /** With a `refusal`, the request is not executed, and fails with that error. */
  private receive(
    { handlerDeps, apiSubjectOf, readHandler, writeHandler }: ApiRoute,
    message: BusMessage,
    refusal?: RingraftError,
  ): void {
    const { keyRequestAdmission, streamCallAdmission, sequenceGetAdmission, lostWrites } = this.responder;
    const { payload, replyTo } = message;
    const apiSubject = apiSubjectOf(message);
    const isWrite = !isNonWriteRequest(apiSubject);
    if (replyTo === undefined ? !isWrite && !isFlowControl(apiSubject) : !this.responder.isReplyAllowed(replyTo)) {
      if (isWrite) lostWrites.record(apiSubject, forbiddenReplyReason);
      else if (replyTo !== undefined && isFromMirror(apiSubject, replyTo))
        this.responder.sendSmall(replyTo, mirrorRefusal.payload, {});
      return;
    }
    this.inFlight++;
    if (isWrite) this.writeCounts.pending++;
    else if (!isGet(apiSubject) && !isFlowControl(apiSubject)) this.responder.requestCounts.counters.apiOtherRequests++;
    const isFlow = isPull(apiSubject)
      ? payload.length <= maxPullRequestBytes
      : isFlowControl(apiSubject) && payload.length === 0 && replyTo === undefined;
    // Admission comes before parsing, so that a refusal costs less than the work.
    if (refusal !== undefined) writeHandler.refuse(message, refusal, 0);
    else if (isWrite) keyRequestAdmission.submit(writeHandler, message);
    else if (isFlow && this.flowInFlight < maxFlowRequestsInFlight) {
      this.flowInFlight++;
      this.startRequest(handlerDeps, apiSubject, message, { release: () => this.flowInFlight-- });
    } else if (!isGet(apiSubject)) streamCallAdmission.submit(readHandler, message);
    else (isSearch(message) ? sequenceGetAdmission : keyRequestAdmission).submit(readHandler, message);
  }

  private startRequest(
    handlerDeps: JetStreamHandlerDeps,
    apiSubject: string,
    message: BusMessage,
    ticket: Pick<AdmissionTicket, 'release'>,
  ): void {
    let response: Promise<JetStreamResponse | undefined>;
    try {
      response = handleRequest(handlerDeps, apiSubject, message);
    } catch (error) {
      response = Promise.reject(error);
    }
    void this.awaitAndRespond(apiSubject, message.replyTo, ticket, response);
  }

  /** Only operating errors become responses. Any other error is a bug, and stops the node. */
  private async awaitAndRespond(
    apiSubject: string,
    replyTo: string | undefined,
    ticket: Pick<AdmissionTicket, 'release'>,
    pendingResponse: Promise<JetStreamResponse | undefined>,
  ): Promise<void> {
    try {
      let message: JetStreamResponse | undefined;
      try {
        message = await pendingResponse;
        // The ticket bounds the memory of batches, so it is held until their messages are sent.
        if (message?.precedingMessages)
          for (const batchMessage of message.precedingMessages) await this.send(apiSubject, replyTo, batchMessage);
      } finally {
        ticket.release();
      }
      if (!isNonWriteRequest(apiSubject)) this.writeCounts.succeeded++;
      const pendingSend = message && this.send(apiSubject, replyTo, message);
      if (pendingSend !== undefined) await pendingSend;
      if (message !== undefined && reportsFailure(message) && !isPull(apiSubject))
        this.responder.requestCounts.counters.apiFailures++;
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      this.refuse(apiSubject, replyTo, error);
      return;
    }
    this.endRequest(apiSubject);
  }

  /** Hot path under overload. An error response is small, so it is sent at once. */
  private refuse(apiSubject: string, replyTo: string | undefined, error: RingraftError): void {
    this.responder.requestCounts.recordError(error);
    void this.send(apiSubject, replyTo, errorResponse(apiSubject, error));
    this.endRequest(apiSubject);
  }

  private endRequest(apiSubject: string): void {
    if (!isNonWriteRequest(apiSubject)) this.writeCounts.pending--;
    if (--this.inFlight === 0) this.onIdle();
  }

  private send(
    apiSubject: string,
    replyTo: string | undefined,
    response: JetStreamResponse,
  ): Promise<undefined> | undefined {
    if (replyTo !== undefined)
      return this.responder.send(replyTo, response, isNonWriteRequest(apiSubject), smallerResponseHint);
    if (response.bodyError !== undefined && !isNonWriteRequest(apiSubject))
      this.responder.lostWrites.record(apiSubject, response.bodyError.description);
    return undefined;
  }

  stop(): Promise<void> {
    this.stopping ??= this.drain();
    return this.stopping;
  }

  private async drain(): Promise<void> {
    // Draining serves the requests that NATS has already sent here, since no other node will get them.
    await Promise.all([this.election?.stop(), ...this.subscriptions.map((subscription) => subscription.drain())]);
    if (this.inFlight > 0) {
      await new Promise<void>((resolve) => {
        this.onIdle = resolve;
      });
    }
    this.responder.lostWrites.flush();
    await this.consumers.stop();
  }
}
