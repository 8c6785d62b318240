/**
 * A lane on a connection that the program owns. The program's settings decide how it reconnects, and when its server
 * counts as gone. If the program closes it, the bus reports CLOSED to `onError`.
 */
import { RingraftError, systemClock } from '../../base/index.js';
import type { Bus } from './bus.js';
import { LaneSubscriptions } from './lane-subscriptions.js';
import { LibraryConnection } from './library-connection.js';
import type { CreateHeaders } from './library-messages.js';
import { type BusLane, NatsBus } from './nats-bus.js';
import { type NatsClient, watchClient } from './nats-client.js';
import { defaultPayloadBytes, type LaneEvents } from './nats-lane.js';
import { wrongInboxPrefix } from './nats-options.js';
import { endWhenSilent } from './pings.js';
import { TrafficMeter } from './traffic-meter.js';

const closedError = (cause?: Error): RingraftError =>
  new RingraftError('CLOSED', 'the NATS connection that was passed as the option connection is closed', { cause });

class BorrowedLane implements BusLane {
  /** Undefined while the package reconnects, so that nothing is published into its buffer. */
  connection: LibraryConnection | undefined;
  readonly tlsServers = [];
  readonly traffic = new TrafficMeter(() => this.borrowed.flush());
  readonly subscriptions: LaneSubscriptions;
  private readonly borrowed: LibraryConnection;
  private readonly closing = new AbortController();

  constructor(
    private readonly client: NatsClient,
    createHeaders: CreateHeaders,
    private readonly timeoutMs: number,
    private readonly events: LaneEvents,
  ) {
    const report = (error: RingraftError): void => events.failed('client', error);
    this.borrowed = new LibraryConnection(client, createHeaders);
    // The package repeats the subscriptions after a reconnect.
    this.subscriptions = new LaneSubscriptions(() => this.borrowed, this.closing.signal, report);
    this.borrowed.events = {
      onInfo: events.limitChanged,
      onViolation: (violation) => this.subscriptions.onViolation(violation),
      // The program gets these errors itself, and may have caused them.
      onError: () => {},
    };
    const stopWatching = watchClient(client, ({ type }) => {
      if (type === 'disconnect' || type === 'reconnect') this.setConnected(type === 'reconnect');
    });
    void this.borrowed.closed.then((cause) => {
      stopWatching();
      if (this.closing.signal.aborted) return;
      this.closing.abort();
      this.setConnected(false);
      report(closedError(cause));
    });
  }

  get maxPayloadBytes(): number {
    return this.borrowed.info?.max_payload ?? defaultPayloadBytes;
  }

  private setConnected(isConnected: boolean): void {
    if (isConnected === (this.connection !== undefined)) return;
    this.connection = isConnected ? this.borrowed : undefined;
    this.events.connectionChanged('client', isConnected);
  }

  /** Only a round trip shows that the package is not reconnecting. Each of its attempts fails the pending ping. */
  async open(): Promise<void> {
    const { borrowed } = this;
    const timer = systemClock.after(this.timeoutMs, () => borrowed.destroy());
    try {
      do {
        if (this.client.isClosed() || this.client.isDraining()) throw closedError();
        if (borrowed.isClosed) {
          throw new RingraftError(
            'UNREACHABLE',
            `no NATS server responded on the given connection within ${this.timeoutMs} ms`,
          );
        }
      } while (!(await borrowed.flush()));
    } finally {
      timer.cancel();
    }
    this.setConnected(true);
  }

  async close(): Promise<void> {
    this.closing.abort();
    if (this.connection === undefined) return this.borrowed.destroy();
    // The package may take minutes to notice a silent server.
    void endWhenSilent(this.borrowed);
    await this.borrowed.close();
  }
}

class SharedBus extends NatsBus {
  readonly isShared = true;
}

function inboxPrefixOf(client: NatsClient, given: string | undefined): string | undefined {
  const wrong = wrongInboxPrefix(given);
  if (wrong !== undefined) throw wrong;
  // Both versions have this property, but not in their types. If a wrapper hides it, the option stands in.
  const own = (client as { readonly options?: { readonly inboxPrefix?: string } }).options?.inboxPrefix;
  if (!own || !given || own === given) return own || given;
  const message = `the option inboxPrefix is ${given}, but the connection has ${own}. Omit the option`;
  throw new RingraftError('BAD_REQUEST', message, { fields: { option: 'inboxPrefix' } });
}

/** Returns a bus with the lane `client`. Closing it leaves the connection open. */
export async function borrowConnection(client: NatsClient, timeoutMs: number, inboxPrefix?: string): Promise<Bus> {
  const prefix = inboxPrefixOf(client, inboxPrefix);
  const { headers } = await import('./nats-package.js');
  const bus = new SharedBus(['client'], (_, events) => new BorrowedLane(client, headers, timeoutMs, events), prefix);
  await bus.open();
  return bus;
}
