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
import type { RingraftClient } from '../../client/core/index.js';
import { flowControlRoot, flowControlVerb, jetStreamRoot } from '../../protocol/config/index.js';
import type { Bus, BusMessage, BusSubscription } from '../../protocol/transport/index.js';
import { queueGroup } from '../../protocol/wire/index.js';
import { forbiddenReplyReason, type RequestHandler, type Responder, type Ticket } from '../api/index.js';
import { fixedReception, type Reception } from '../reception/index.js';
import type { Answer } from './answers.js';
import { Consumers, type ConsumersParts } from './consumers/consumers.js';
import { maxPullRequestBytes } from './consumers/pull-request.js';
import { DefaultSubjects } from './default-subjects.js';
import { WriteOrder } from './ordering/write-order.js';
import { type ElectionParts, ReceiverElection, receiveOnEveryNode } from './receiver/election.js';
import type { WriteSink } from './receiver/intake.js';
import { WriteSubjects } from './receiver/write-subjects.js';
import {
  answerTo,
  errorAnswer,
  type HandlerParts,
  isFlowControl,
  isGet,
  isPull,
  isRead,
  isSearch,
} from './requests.js';
import { ShardedCounts } from './sharded-counts.js';
import { streamOf } from './streams.js';

export type JetStreamOptions = {
  readonly domain: string | undefined;
  /** Whether to serve the default subjects too. */
  readonly isDefault?: boolean | undefined;
  readonly managesBuckets?: boolean | undefined;
  /** Shared with the NATS API, so that the same admission limits cover both. */
  readonly responder: Responder;
  readonly logger: Logger;
  readonly reception?: Reception;
  /** Without it, the service takes part in no election, and always receives writes. */
  readonly node?: Pick<ElectionParts, 'nodeId' | 'map'>;
  readonly delivery: Pick<ConsumersParts, 'leaf' | 'watches' | 'clock' | 'cluster' | 'level' | 'maxBytes'>;
};

export type JetStreamApi = {
  readonly counters: Readonly<Record<string, number>>;
  onMap(): void;
  /** Stops accepting requests, and resolves when those in flight are answered. Idempotent. */
  stop(): Promise<void>;
};

/** Starts serving at once. The caller owns the bus and the client, and closes them after `stop`. */
export const startJetStream = (bus: Bus, client: RingraftClient, options: JetStreamOptions): JetStreamApi =>
  new JetStreamService(bus, client, options);

/** The subjects of a domain, or the default ones. */
type Route = {
  readonly asking: HandlerParts;
  /** The subject without the API's prefix. */
  readonly askedIn: (message: BusMessage) => string;
  readonly reads: RequestHandler;
  readonly writes: RequestHandler;
};

/** This many pull requests and answers to flow control at a time skip admission: a refusal stalls a reader. */
const maxInFlightForFlow = 8192;
const narrowestForm = 'a direct get (allow_direct) has the smallest response';
const ignoredRoot = `${jetStreamRoot(undefined)}$KV.`;

const isDefaultWrite = ({ subject }: BusMessage): boolean => subject.startsWith('$KV.');

function warnOfSameDomain(bus: Bus, domain: string, logger: Logger): void {
  if (bus.streamDomain !== domain) return;
  const what = `nats-server has the JetStream domain ${domain} itself, so this cluster cannot serve JetStream clients in it`;
  logger.warn({ domain }, `${what}: set jetstreamDomain to a different name`);
}

export class JetStreamService implements JetStreamApi {
  private readonly election: ReceiverElection | undefined;
  private readonly consumers: Consumers;
  private readonly responder: Responder;
  private readonly subscriptions: Pick<BusSubscription, 'drain'>[] = [];
  /** Includes the requests that wait for admission. */
  private inFlight = 0;
  private flowInFlight = 0;
  private readonly writes = { pending: 0, succeeded: 0 };
  private stopping: Promise<void> | undefined;
  private onIdle: () => void = () => {};

  constructor(bus: Bus, client: RingraftClient, options: JetStreamOptions) {
    const { domain, isDefault, managesBuckets = false, responder, logger, delivery } = options;
    const mayAnswer = (subject: string): boolean => responder.mayAnswer(subject);
    const consumers = new Consumers({ ...delivery, bus, client, logger, mayAnswer, nodeId: options.node?.nodeId });
    this.consumers = consumers;
    this.responder = responder;
    const order = new WriteOrder(client);
    const { clock, watches } = delivery;
    const counts = new ShardedCounts(client, clock);
    const routeFor = (domain: string | undefined): Route =>
      this.routeOf({
        client,
        domain,
        consumers,
        order,
        managesBuckets,
        counts,
        clock,
        servers: bus,
        ordered: watches.ordered,
      });
    const [inDomain, withoutDomain] = [routeFor(domain), routeFor(undefined)];
    const { reception = fixedReception(bus), node } = options;
    const subjects = new WriteSubjects();
    const handle = (message: BusMessage): void => {
      if (!message.subject.startsWith(ignoredRoot)) this.receive(withoutDomain, message);
    };
    const defaults = isDefault
      ? new DefaultSubjects({ ...delivery, bus, logger, mayAnswer, reception, writeSubjects: subjects, handle })
      : undefined;
    if (defaults !== undefined) this.subscriptions.push(defaults);
    if (domain !== undefined) {
      warnOfSameDomain(bus, domain, logger);
      const root = jetStreamRoot(domain);
      const handleOther = (message: BusMessage): void => this.receive(inDomain, message);
      this.subscribeInDomain(reception, root, handleOther);
      subjects.add(`${root}$KV.>`, queueGroup, { subject: `${root}>`, handleOther });
    }
    const sink: WriteSink = {
      execute: (message, arrival) => {
        const write = arrival === undefined ? message : { arrival, ...message };
        if (isDefaultWrite(write)) defaults?.receive(write);
        else this.receive(inDomain, write);
      },
      refuse: (write, error) => this.receive(isDefaultWrite(write) ? withoutDomain : inDomain, write, error),
      progress: () => this.writes,
      isBusy: () => responder.admission.load > 0,
    };
    this.election = node && new ReceiverElection({ ...delivery, ...node, bus, logger, reception, subjects, sink });
    if (node === undefined) this.subscriptions.push(receiveOnEveryNode({ subjects, reception, sink }));
  }

  onMap(): void {
    this.election?.onMap();
  }

  get counters(): Readonly<Record<string, number>> {
    return { jetstreamReceiver: Number(this.election?.isReceiver === true) };
  }

  /** NATS cannot subtract the writes from a wildcard, so the parts that every node serves are listed. */
  private subscribeInDomain(reception: Reception, root: string, handle: (message: BusMessage) => void): void {
    const getsOf = (bucket: string) => ['', '.>'].map((rest) => `${root}DIRECT.GET.${streamOf(bucket)}${rest}`);
    this.subscriptions.push(reception.subscribe('receiver', `${root}DIRECT.>`, queueGroup, handle, getsOf));
    for (const rest of ['INFO', 'STREAM.>', 'CONSUMER.>'])
      this.subscriptions.push(reception.subscribe('every-node', root + rest, queueGroup, handle));
  }

  private routeOf(asking: HandlerParts): Route {
    const [root, flowRoot] = [jetStreamRoot(asking.domain), flowControlRoot(asking.domain)];
    const askedIn = ({ subject }: BusMessage): string => {
      if (subject.startsWith(flowRoot)) return flowControlVerb + subject.slice(flowRoot.length);
      return subject.startsWith(root) ? subject.slice(root.length) : subject;
    };
    const reads: RequestHandler = {
      start: (message, ticket) => this.begin(asking, askedIn(message), message, ticket),
      refuse: (message, error) => void this.serve(askedIn(message), message.replyTo, undefined, Promise.reject(error)),
    };
    return { asking, askedIn, reads, writes: { ...reads, isOrdered: true } };
  }

  /** With a `refusal`, the request is not executed, and fails with that error. */
  private receive({ asking, askedIn, reads, writes }: Route, message: BusMessage, refusal?: RingraftError): void {
    const { admission, streamCalls, sequenceGets, lostWrites } = this.responder;
    const { payload, replyTo } = message;
    const asked = askedIn(message);
    const isWrite = !isRead(asked);
    if (replyTo === undefined ? !isWrite && !isFlowControl(asked) : !this.responder.mayAnswer(replyTo)) {
      if (isWrite) lostWrites.note(asked, forbiddenReplyReason);
      return;
    }
    this.inFlight++;
    if (isWrite) this.writes.pending++;
    const isFlow = isPull(asked)
      ? payload.length <= maxPullRequestBytes
      : isFlowControl(asked) && payload.length === 0 && replyTo === undefined;
    // Admission comes before parsing, so that a refusal costs less than the work.
    if (refusal !== undefined) writes.refuse(message, refusal, 0);
    else if (isWrite) admission.submit(writes, message);
    else if (isFlow && this.flowInFlight < maxInFlightForFlow) {
      this.flowInFlight++;
      this.begin(asking, asked, message, { leave: () => this.flowInFlight-- });
    } else if (!isGet(asked)) streamCalls.submit(reads, message);
    else (isSearch(message) ? sequenceGets : admission).submit(reads, message);
  }

  private begin(asking: HandlerParts, asked: string, message: BusMessage, ticket: Pick<Ticket, 'leave'>): void {
    let answer: Promise<Answer | undefined>;
    try {
      answer = answerTo(asking, asked, message);
    } catch (error) {
      answer = Promise.reject(error);
    }
    void this.serve(asked, message.replyTo, ticket, answer);
  }

  /** Only operating errors become responses. Any other error is a bug, and stops the node. */
  private async serve(
    asked: string,
    replyTo: string | undefined,
    ticket: Pick<Ticket, 'leave'> | undefined,
    answer: Promise<Answer | undefined>,
  ): Promise<void> {
    try {
      let message: Answer | undefined;
      try {
        message = await answer;
        // The ticket bounds the memory of batches, so it is held until their messages are sent.
        if (message?.preceding) for (const part of message.preceding) await this.send(asked, replyTo, part);
      } finally {
        ticket?.leave();
      }
      if (!isRead(asked)) this.writes.succeeded++;
      const queued = message && this.send(asked, replyTo, message);
      if (queued !== undefined) await queued;
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      this.responder.refusals.note(error.code);
      await this.send(asked, replyTo, errorAnswer(asked, error));
    }
    if (!isRead(asked)) this.writes.pending--;
    if (--this.inFlight === 0) this.onIdle();
  }

  private send(asked: string, replyTo: string | undefined, answer: Answer): Promise<undefined> | undefined {
    if (replyTo !== undefined) return this.responder.send(replyTo, answer, isRead(asked), narrowestForm);
    if (answer.failure !== undefined && !isRead(asked)) this.responder.lostWrites.note(asked, answer.failure);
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
