/**
 * A JetStream domain of the store's own, `$JS.<domain>.API`: clients of JetStream's key-value buckets that are given this domain read and
 * write buckets of Ringraft. Any node answers any request.
 *
 * Invariants:
 * 1. Every request with a reply subject gets exactly one answer. What is not served is refused in a sentence that says what to do instead.
 * 2. A write without a reply subject is executed all the same; anything else without one is nothing.
 * 3. Nothing here makes, changes or removes a bucket.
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
  /** Requests have the same places here as under the public subjects. */
  readonly desk: Responder;
  readonly logger: Logger;
};

export type JetStreamDoor = {
  /** Takes no new requests, and resolves when those under way are answered. Idempotent. */
  stop(): Promise<void>;
};

/** Serves at once; the caller keeps bus and client, and closes them after `stop`. */
export const startJetStream = (bus: Bus, client: RingraftClient, options: JetStreamOptions): JetStreamDoor =>
  new JetStreamService(bus, client, options);

const narrowestForm = 'clients that ask directly (allow_direct) need the least room';

class JetStreamService implements JetStreamDoor {
  private readonly root: string;
  private readonly asking: Asking;
  private readonly desk: Responder;
  private readonly subscription: BusSubscription;
  private readonly underWay = new Set<Promise<void>>();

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
    // What is no operating error is not caught here: it stops the node.
    const work: Promise<void> = this.answer(asked, message)
      .then((answer) => this.send(asked, replyTo, answer))
      .catch((error: unknown) => {
        if (!isRingraftError(error)) throw error;
        this.desk.refusals.note(error.code);
        return this.send(asked, replyTo, errorAnswer(asked, error));
      })
      .then(() => {
        this.underWay.delete(work);
      });
    this.underWay.add(work);
  }

  private async answer(asked: string, message: BusMessage): Promise<Answer> {
    // Before anything is parsed: refusing must cost less than doing.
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
    // What the server has sent here already goes to nobody else.
    await this.subscription.drain();
    await Promise.all(this.underWay);
  }
}
