/** The client's side of one push or pull consumer. Like an ordered consumer, it gives up at the first gap or silence. */
import { emptyBytes, RingraftError } from '../../../../src/base/index.js';
import type { BusSubscription } from '../../../../src/protocol/transport/index.js';
import type { SimMessage } from '../../world/network.js';
import { ignoreClientError } from '../program.js';
import { entryOf, type JetStreamClient, type StreamEntry } from './jetstream-client.js';

const heartbeatMs = 500;
const nanosecondsPerMs = 1_000_000;

export class ConsumerClient {
  private readonly inbox: string;
  private readonly name: string;
  /** The size of its pull requests. Undefined for a push consumer. */
  private readonly batch: number | undefined;
  private readonly subscription: BusSubscription;
  private readonly receivedMessages: SimMessage[] = [];
  private wake = (): void => {};
  /** The messages that the last pull request has yet to get. */
  private outstandingCount = 0;
  deliveredCount = 0;
  /** The number of further messages that the node has last announced. */
  pendingCount = 0;
  /** That number at the creation. */
  announcedCount = 0;

  constructor(
    private readonly client: JetStreamClient,
    private readonly bucket: string,
  ) {
    const { program } = client;
    this.inbox = program.bus.newInbox();
    this.name = this.inbox.replace('.', '-');
    this.batch = program.pick([undefined, undefined, 7, 100]);
    this.subscription = program.bus.subscribe('client', this.inbox, (message) => {
      this.receivedMessages.push(message);
      this.wake();
    });
  }

  async create(settings: object): Promise<void> {
    const { client, bucket, name, inbox } = this;
    const pushConfig = { deliver_subject: inbox, flow_control: true, idle_heartbeat: heartbeatMs * nanosecondsPerMs };
    const config = { name, ack_policy: 'none', ...settings, ...(this.batch === undefined && pushConfig) };
    const info = await client.api<{ num_pending: number }>(`CONSUMER.CREATE.KV_${bucket}.${name}`, {
      stream_name: `KV_${bucket}`,
      config,
    });
    this.pendingCount = info.num_pending;
    this.announcedCount = info.num_pending;
  }

  /** Resolves with undefined for a message without an entry, such as a heartbeat. Rejects if the consumer is lost. */
  async next(): Promise<StreamEntry | undefined> {
    this.pull();
    const message = await this.receive();
    if (message === undefined || message.noResponders) throw new RingraftError('TIMEOUT', 'the consumer is silent');
    const { status, replyTo, headers, subject } = message;
    if (status === undefined) {
      const [revision = 0, sequence, , pendingCount = 0] = (replyTo ?? '').split('.').slice(5).map(Number);
      this.expectSequence(sequence, ++this.deliveredCount);
      this.outstandingCount--;
      this.pendingCount = pendingCount;
      return entryOf(subject, revision, message);
    }
    if (status.code === 408) this.outstandingCount = 0;
    else if (status.code !== 100) throw new RingraftError('CLOSED', status.description);
    else if (replyTo !== undefined) this.client.program.bus.publish('client', replyTo, emptyBytes);
    else this.expectSequence(Number(headers?.['Nats-Last-Consumer']), this.deliveredCount);
    return undefined;
  }

  private expectSequence(sequence: number | undefined, expectedSequence: number): void {
    if (sequence !== expectedSequence)
      throw new RingraftError('CLOSED', `consumer sequence ${sequence} instead of ${expectedSequence}`);
  }

  private pull(): void {
    const { client, batch } = this;
    if (batch === undefined || this.outstandingCount > 0) return;
    this.outstandingCount = batch;
    const body = { batch, expires: 4 * heartbeatMs * nanosecondsPerMs, idle_heartbeat: heartbeatMs * nanosecondsPerMs };
    const subject = `${client.apiRoot}CONSUMER.MSG.NEXT.KV_${this.bucket}.${this.name}`;
    client.program.bus.publish('client', subject, Buffer.from(JSON.stringify(body)), { replyTo: this.inbox });
  }

  private async receive(): Promise<SimMessage | undefined> {
    if (this.receivedMessages.length === 0) {
      const timer = this.client.program.clock.after(3 * heartbeatMs, () => this.wake());
      await new Promise<void>((resolve) => {
        this.wake = resolve;
      });
      timer.cancel();
    }
    return this.receivedMessages.shift();
  }

  /** Some clients delete their consumer, and others let it expire. */
  close(): void {
    const { client } = this;
    this.subscription.unsubscribe();
    if (client.program.pick([true, false]))
      client.api(`CONSUMER.DELETE.KV_${this.bucket}.${this.name}`, {}).catch(ignoreClientError);
  }
}
