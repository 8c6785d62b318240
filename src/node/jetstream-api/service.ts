/**
 * JetStream compatibility: serves a domain (`$JS.<domain>.API`), the default subjects, or both, so that JetStream
 * key-value clients read and write Ringraft buckets. Any node serves any request.
 *
 * Invariants:
 * 1. Every request with an allowed reply subject gets exactly one response, except a pull request. An unsupported request
 *    is refused with a message that says what to do instead.
 * 2. A write without a reply subject is still executed, and so is an answer to flow control. Any other request without
 *    one is ignored.
 * 3. Without a domain, a write has no prefix, and `$JS.API.$KV.>` is no request. Executing it would get past permissions
 *    that deny the key. Refusing it would report a failure for a write that succeeds, because an account that imports
 *    `$JS.API.>` and `$KV.>` under one prefix sends each write to both.
 */
import { isRingraftError, type Logger } from '../../base/index.js';
import type { RingraftClient } from '../../client/direct/index.js';
import { flowControlRoot, flowControlVerb, jetStreamRoot } from '../../protocol/config/index.js';
import type { Bus, BusMessage, BusSubscription } from '../../protocol/transport/index.js';
import { queueGroup } from '../../protocol/wire/index.js';
import type { Responder, Ticket } from '../api/index.js';
import type { Reception } from '../reception/index.js';
import type { Answer } from './answers.js';
import { Consumers, type ConsumersParts } from './consumers/consumers.js';
import { maxPullRequestBytes } from './consumers/pull-request.js';
import { DefaultSubjects } from './default-subjects.js';
import { answerTo, errorAnswer, type HandlerParts, isFlowControl, isPull, isRead } from './requests.js';

export type JetStreamOptions = {
  readonly domain: string | undefined;
  /** Whether to serve the default subjects too. */
  readonly isDefault?: boolean | undefined;
  readonly managesBuckets?: boolean | undefined;
  /** Shared with the NATS API, so that the same admission limits cover both. */
  readonly responder: Responder;
  readonly logger: Logger;
  readonly reception?: Reception;
  readonly delivery: Pick<ConsumersParts, 'leaf' | 'watches' | 'clock' | 'cluster' | 'maxBytes'>;
};

export type JetStreamApi = {
  /** Stops accepting requests, and resolves when those in flight are answered. Idempotent. */
  stop(): Promise<void>;
};

/** Starts serving at once. The caller owns the bus and the client, and closes them after `stop`. */
export const startJetStream = (bus: Bus, client: RingraftClient, options: JetStreamOptions): JetStreamApi =>
  new JetStreamService(bus, client, options);

type Started = { readonly ticket: Ticket | undefined; readonly answer: Promise<Answer | undefined> };

/** Below this many requests in flight, pull requests and answers to flow control skip admission: a refusal stalls a reader. */
const maxInFlightForFlow = 8192;
const narrowestForm = 'clients that ask directly (allow_direct) need the least room';

export class JetStreamService implements JetStreamApi {
  private readonly consumers: Consumers;
  private readonly responder: Responder;
  private readonly subscriptions: Pick<BusSubscription, 'drain'>[] = [];
  private inFlight = 0;
  private stopping: Promise<void> | undefined;
  private onIdle: () => void = () => {};

  constructor(bus: Bus, client: RingraftClient, options: JetStreamOptions) {
    const { domain, isDefault, managesBuckets = false, responder, logger, delivery } = options;
    const mayAnswer = (subject: string): boolean => responder.mayAnswer(subject);
    const consumers = new Consumers({ ...delivery, bus, client, logger, mayAnswer });
    this.consumers = consumers;
    this.responder = responder;
    const handlerFor = (domain: string | undefined) => {
      const asking = { client, domain, consumers, managesBuckets, ordered: delivery.watches.ordered };
      const [root, flowRoot] = [jetStreamRoot(domain), flowControlRoot(domain)];
      return (message: BusMessage): void => {
        const { subject } = message;
        if (domain === undefined && subject.startsWith(`${root}$KV.`)) return;
        if (subject.startsWith(flowRoot))
          this.receive(asking, flowControlVerb + subject.slice(flowRoot.length), message);
        else this.receive(asking, subject.startsWith(root) ? subject.slice(root.length) : subject, message);
      };
    };
    if (isDefault === true) {
      this.subscriptions.push(
        new DefaultSubjects({ ...delivery, bus, logger, mayAnswer, handle: handlerFor(undefined) }),
      );
    }
    if (domain === undefined) return;
    if (bus.streamDomain === domain) {
      const what = `nats-server has the JetStream domain ${domain} itself, and answers its requests before this cluster could`;
      logger.warn({ domain }, `${what}: set jetstreamDomain to a different name`);
    }
    this.subscriptions.push(
      bus.subscribe('client', `${jetStreamRoot(domain)}>`, handlerFor(domain), { queue: queueGroup }),
    );
  }

  private receive(asking: HandlerParts, asked: string, message: BusMessage): void {
    const { replyTo } = message;
    if (replyTo === undefined ? isRead(asked) && !isFlowControl(asked) : !this.responder.mayAnswer(replyTo)) return;
    void this.serve(asked, replyTo, this.begin(asking, asked, message));
  }

  private begin(asking: HandlerParts, asked: string, message: BusMessage): Started {
    let ticket: Ticket | undefined;
    try {
      // Admission comes before parsing, so that a refusal costs less than the work.
      const { payload, replyTo } = message;
      const isFlow = isPull(asked)
        ? payload.length <= maxPullRequestBytes
        : isFlowControl(asked) && payload.length === 0 && replyTo === undefined;
      const isFree = isFlow && this.inFlight < maxInFlightForFlow;
      if (!isFree) ticket = this.responder.admission.enter(payload.length);
      return { ticket, answer: answerTo(asking, asked, message) };
    } catch (error) {
      return { ticket, answer: Promise.reject(error) };
    }
  }

  /** Only operating errors become responses. Any other error is a bug, and stops the node. */
  private async serve(asked: string, replyTo: string | undefined, { ticket, answer }: Started): Promise<void> {
    this.inFlight++;
    try {
      let message: Answer | undefined;
      try {
        message = await answer;
      } finally {
        ticket?.leave();
      }
      const queued = message && this.send(asked, replyTo, message);
      if (queued !== undefined) await queued;
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      this.responder.refusals.note(error.code);
      await this.send(asked, replyTo, errorAnswer(asked, error));
    }
    if (--this.inFlight === 0) this.onIdle();
  }

  private send(asked: string, replyTo: string | undefined, answer: Answer): Promise<undefined> | undefined {
    return replyTo === undefined ? undefined : this.responder.send(replyTo, answer, isRead(asked), narrowestForm);
  }

  stop(): Promise<void> {
    this.stopping ??= this.drain();
    return this.stopping;
  }

  private async drain(): Promise<void> {
    // Draining serves the requests that NATS has already sent here, since no other node will get them.
    await Promise.all(this.subscriptions.map((subscription) => subscription.drain()));
    if (this.inFlight > 0) {
      await new Promise<void>((resolve) => {
        this.onIdle = resolve;
      });
    }
    await this.consumers.stop();
  }
}
