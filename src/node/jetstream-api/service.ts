/**
 * JetStream compatibility: serves the domain `$JS.<domain>.API`, so that JetStream key-value clients that use this
 * domain read and write Ringraft buckets. Any node serves any request.
 *
 * Invariants:
 * 1. Every request with an allowed reply subject gets exactly one response. An unsupported request is refused with a
 *    message that says what to do instead.
 * 2. A write without a reply subject is still executed, and so is an answer to flow control. Any other request without
 *    one is ignored.
 * 3. This API never creates, changes or removes a bucket.
 */
import { isRingraftError, type Logger } from '../../base/index.js';
import type { RingraftClient } from '../../client/direct/index.js';
import type { Bus, BusMessage, BusSubscription } from '../../protocol/transport/index.js';
import { queueGroup } from '../../protocol/wire/index.js';
import type { Responder, Ticket } from '../api/index.js';
import type { Answer } from './answers.js';
import { Consumers, type ConsumersParts } from './consumers/consumers.js';
import { answerTo, errorAnswer, type HandlerParts, isFlowControl, isRead } from './requests.js';

export type JetStreamOptions = {
  readonly domain: string;
  /** Shared with the NATS API, so that the same admission limits cover both. */
  readonly responder: Responder;
  readonly logger: Logger;
  /** The service closes the leaf connection when it stops. */
  readonly delivery: Pick<ConsumersParts, 'leaf' | 'watches' | 'clock' | 'cluster' | 'maxBytes'>;
};

export type JetStreamApi = {
  /** Stops accepting requests, and resolves when those in flight are answered. Idempotent. */
  stop(): Promise<void>;
};

/** Starts serving at once. The caller owns the bus and the client, and closes them after `stop`. */
export const startJetStream = (bus: Bus, client: RingraftClient, options: JetStreamOptions): JetStreamApi =>
  new JetStreamService(bus, client, options);

type Started = { readonly ticket: Ticket | undefined; readonly answer: Promise<Answer> };

const narrowestForm = 'clients that ask directly (allow_direct) need the least room';

class JetStreamService implements JetStreamApi {
  private readonly root: string;
  private readonly asking: HandlerParts;
  private readonly responder: Responder;
  private readonly subscription: BusSubscription;
  private inFlight = 0;
  private stopping: Promise<void> | undefined;
  private onIdle: () => void = () => {};

  constructor(bus: Bus, client: RingraftClient, { domain, responder, logger, delivery }: JetStreamOptions) {
    this.root = `$JS.${domain}.API.`;
    const mayAnswer = (subject: string): boolean => responder.mayAnswer(subject);
    const consumers = new Consumers({ ...delivery, bus, client, logger, root: this.root, mayAnswer });
    this.asking = { client, domain, consumers };
    this.responder = responder;
    if (bus.streamDomain === domain) {
      const what = `nats-server has the JetStream domain ${domain} itself, and answers its requests before this cluster could`;
      logger.warn({ domain }, `${what}: set jetstreamDomain to a different name`);
    }
    const handle = (message: BusMessage): void => this.receive(message);
    this.subscription = bus.subscribe('client', `${this.root}>`, handle, { queue: queueGroup });
  }

  private receive(message: BusMessage): void {
    const { subject, replyTo } = message;
    const asked = subject.slice(this.root.length);
    if (replyTo === undefined ? isRead(asked) && !isFlowControl(asked) : !this.responder.mayAnswer(replyTo)) return;
    void this.serve(asked, replyTo, this.begin(asked, message));
  }

  private begin(asked: string, message: BusMessage): Started {
    let ticket: Ticket | undefined;
    try {
      // Admission comes before parsing, so that a refusal costs less than the work.
      if (!isFlowControl(asked)) ticket = this.responder.admission.enter(message.payload.length);
      return { ticket, answer: answerTo(this.asking, asked, message) };
    } catch (error) {
      return { ticket, answer: Promise.reject(error) };
    }
  }

  /** Only operating errors become responses. Any other error is a bug, and stops the node. */
  private async serve(asked: string, replyTo: string | undefined, { ticket, answer }: Started): Promise<void> {
    this.inFlight++;
    try {
      let message: Answer;
      try {
        message = await answer;
      } finally {
        ticket?.leave();
      }
      const queued = this.send(asked, replyTo, message);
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
    await this.subscription.drain();
    if (this.inFlight > 0) {
      await new Promise<void>((resolve) => {
        this.onIdle = resolve;
      });
    }
    await this.asking.consumers.stop();
  }
}
