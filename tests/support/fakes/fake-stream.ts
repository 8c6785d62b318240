/**
 * The stream of a bucket as nats-server 2.11 and later present it to `kvctl move-in`, for tests that must also run with an
 * older server. Nothing expires by itself: the test removes the messages.
 */
import type {
  BusHeaders,
  JetStreamInfo,
  JetStreamStream,
  StreamMessage,
} from '../../../src/protocol/transport/index.js';

const messagesPerPage = 2;

export class FakeStream implements JetStreamStream {
  readonly name: string;
  messages: StreamMessage[] = [];
  lastSequence = 0;
  /** The source's clock minus the machine's. */
  skewMs = 0;
  private readonly created = new Date().toISOString();

  constructor(
    readonly bucket: string,
    private readonly config: JetStreamInfo['config'] = {},
  ) {
    this.name = `KV_${bucket}`;
  }

  put(key: string, value: string | Buffer, headers: BusHeaders = {}): number {
    const [subject, storedAtMs] = [`$KV.${this.bucket}.${key}`, Date.now() + this.skewMs];
    this.messages.push({ sequence: ++this.lastSequence, subject, storedAtMs, payload: Buffer.from(value), headers });
    return this.lastSequence;
  }

  remove(sequence: number): void {
    this.messages = this.messages.filter((message) => message.sequence !== sequence);
  }

  /** Replaces the key's messages by the server's marker. */
  expire(key: string): void {
    this.messages = this.messages.filter(({ subject }) => subject !== `$KV.${this.bucket}.${key}`);
    this.put(key, '', { 'Nats-Marker-Reason': 'MaxAge', 'Nats-TTL': '1h0m0s', 'Nats-Rollup': 'sub' });
  }

  async info(): Promise<JetStreamInfo> {
    const config = {
      name: this.name,
      retention: 'limits',
      max_msgs_per_subject: 1,
      allow_msg_ttl: true,
      ...this.config,
    };
    const state = { messages: this.messages.length, last_seq: this.lastSequence };
    return { config, state, created: this.created, isRingraft: false };
  }

  /** A page ends with its last message, even if later ones were removed. */
  async read(after: number): ReturnType<JetStreamStream['read']> {
    const messages = this.messages.filter(({ sequence }) => sequence > after).slice(0, messagesPerPage);
    return { messages, upTo: messages.at(-1)?.sequence ?? after };
  }

  async emptyUpTo(after: number): Promise<number> {
    return (this.messages.find(({ sequence }) => sequence > after)?.sequence ?? this.lastSequence + 1) - 1;
  }

  async close(): Promise<void> {}
}
