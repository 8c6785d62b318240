/**
 * JetStream compatibility: serves the domain `$JS.<domain>.API`, so that JetStream key-value clients that use this
 * domain read and write Ringraft buckets. Any node serves any request.
 *
 * Invariants:
 * 1. Every request with an allowed reply subject gets exactly one response. An unsupported request is refused with a
 *    message that says what to do instead.
 * 2. A write without a reply subject is still executed. Any other request without one is ignored.
 * 3. This API never creates, changes or removes a bucket.
 */
import { isRingraftError, type Logger } from '../../base/index.js';
import type { RingraftClient } from '../../client/direct/index.js';
import type { Bus, BusMessage, BusSubscription } from '../../protocol/transport/index.js';
import { queueGroup } from '../../protocol/wire/index.js';
import type { Responder } from '../api/index.js';
import type { Answer } from './answers.js';
import { type Asking, answerTo, errorAnswer, isRead } from './requests.js';

export type JetStreamOptions = {
  readonly domain: string;
  /** Shared with the NATS API, so that the same admission limits cover both. */
  readonly desk: Responder;
  readonly logger: Logger;
};

export type JetStreamApi = {
  /** Stops accepting requests, and resolves when those in flight are answered. Idempotent. */
  stop(): Promise<void>;
};

/** Starts serving at once. The caller owns the bus and the client, and closes them after `stop`. */
export const startJetStream = (bus: Bus, client: RingraftClient, options: JetStreamOptions): JetStreamApi =>
  new JetStreamService(bus, client, options);

const narrowestForm = 'clients that ask directly (allow_direct) need the least room';

class JetStreamService implements JetStreamApi {
  private readonly root: string;
  private readonly asking: Asking;
  private readonly desk: Responder;
  private readonly subscription: BusSubscription;
  private readonly inFlight = new Set<Promise<void>>();

  constructor(bus: Bus, client: RingraftClient, { domain, desk, logger }: JetStreamOptions) {
    this.root = `$JS.${domain}.API.`;
    this.asking = { client, domain };
    this.desk = desk;
    if (bus.streamDomain === domain) {
      const what = `nats-server has the JetStream domain ${domain} itself, and answers its requests before this cluster could`;
      logger.warn({ domain }, `${what}: give jetstreamDomain another name`);
    }
    const handle = (message: BusMessage): void => this.receive(message);
    this.subscription = bus.subscribe('client', `${this.root}>`, handle, { queue: queueGroup });
  }

  private receive(message: BusMessage): void {
    const { subject, replyTo } = message;
    const asked = subject.slice(this.root.length);
    if (replyTo === undefined ? isRead(asked) : !this.desk.mayAnswer(replyTo)) return;
    // Only operating errors become responses. Any other error is a bug, and stops the node.
    const work: Promise<void> = this.answer(asked, message)
      .then((answer) => this.send(asked, replyTo, answer))
      .catch((error: unknown) => {
        if (!isRingraftError(error)) throw error;
        this.desk.refusals.note(error.code);
        return this.send(asked, replyTo, errorAnswer(asked, error));
      })
      .then(() => {
        this.inFlight.delete(work);
      });
    this.inFlight.add(work);
  }

  private async answer(asked: string, message: BusMessage): Promise<Answer> {
    // Admission comes before parsing, so that a refusal costs less than the work.
    const ticket = this.desk.admission.enter(message.payload.length);
    try {
      return await answerTo(this.asking, asked, message);
    } finally {
      ticket.leave();
    }
  }

  private async send(asked: string, replyTo: string | undefined, answer: Answer): Promise<void> {
    if (replyTo !== undefined) await this.desk.send(replyTo, answer, isRead(asked), narrowestForm);
  }

  async stop(): Promise<void> {
    // Draining serves the requests that NATS has already sent here, since no other node will get them.
    await this.subscription.drain();
    await Promise.all(this.inFlight);
  }
}
