/**
 * A lane on a connection that the program owns. The program's settings decide how it reconnects, and when its server
 * counts as gone. If the program closes it, the bus reports CLOSED to `onError`.
 */
import { RingraftError, systemClock } from '../../../base/index.js';
import type { Bus } from '../bus.js';
import { closeWhenSilent } from '../connections/pings.js';
import { type BusLane, NatsBus } from '../nats-bus.js';
import { LibraryConnection } from '../nats-js/library-connection.js';
import type { CreateHeaders } from '../nats-js/library-messages.js';
import { addClientEventListener, isLoginRefusalCode, type NatsClient } from '../nats-js/nats-client.js';
import { validateInboxPrefix } from '../nats-options.js';
import { LaneSubscriptions } from './lane-subscriptions.js';
import { defaultPayloadBytes, type LaneEvents } from './nats-lane.js';
import { TrafficMeter } from './traffic-meter.js';

const closedError = (cause?: Error): RingraftError =>
  new RingraftError('CLOSED', 'the NATS connection that was passed as the option connection is closed', { cause });

class BorrowedLane implements BusLane {
  /** Undefined while the package reconnects, so that nothing is published into its buffer. */
  connection: LibraryConnection | undefined;
  readonly tlsServers = [];
  readonly traffic = new TrafficMeter(() => this.borrowedConnection.flush());
  readonly subscriptions: LaneSubscriptions;
  private readonly borrowedConnection: LibraryConnection;
  private readonly closeController = new AbortController();
  /** Set by `open`, before which nothing is published. */
  private createHeaders!: CreateHeaders;

  constructor(
    private readonly client: NatsClient,
    private readonly timeoutMs: number | undefined,
    private readonly events: LaneEvents,
  ) {
    const reportError = (error: RingraftError): void => events.onError('client', error);
    this.borrowedConnection = new LibraryConnection(client, (...status) => this.createHeaders(...status));
    // The package repeats the subscriptions after a reconnect.
    this.subscriptions = new LaneSubscriptions(() => this.borrowedConnection, this.closeController.signal, reportError);
    this.borrowedConnection.events = {
      onInfo: events.onMaxPayloadChange,
      onViolation: (violation) => this.subscriptions.onViolation(violation),
      // The program gets these errors itself, and may have caused them.
      onError: () => {},
    };
    const stopWatching = addClientEventListener(client, (event) => {
      const { type } = event;
      if (type === 'error' && isLoginRefusalCode(event.code))
        reportError(new RingraftError('DENIED', `NATS refused the log-in of the given connection: ${event.code}`));
      if (type === 'disconnect' || type === 'reconnect') this.setConnected(type === 'reconnect');
    });
    void this.borrowedConnection.closed.then((cause) => {
      stopWatching();
      if (this.closeController.signal.aborted) return;
      this.closeController.abort();
      this.setConnected(false);
      reportError(closedError(cause));
    });
  }

  get maxPayloadBytes(): number {
    return this.borrowedConnection.info?.max_payload ?? defaultPayloadBytes;
  }

  private setConnected(isConnected: boolean): void {
    if (isConnected === (this.connection !== undefined) || this.createHeaders === undefined) return;
    this.connection = isConnected ? this.borrowedConnection : undefined;
    this.events.onConnectionChange('client', isConnected);
  }

  /** Only a round trip shows that the package is not reconnecting. Each of its attempts fails the pending ping. */
  async open(): Promise<void> {
    const { borrowedConnection, timeoutMs } = this;
    this.createHeaders = (await import('../nats-package.js')).headers;
    const timer = timeoutMs && systemClock.after(timeoutMs, () => borrowedConnection.destroy());
    try {
      do {
        if (this.client.isClosed() || this.client.isDraining()) throw closedError();
        if (borrowedConnection.isClosed) {
          throw new RingraftError(
            'UNREACHABLE',
            `no NATS server responded on the given connection within ${timeoutMs} ms`,
          );
        }
      } while (!(await borrowedConnection.flush()));
    } finally {
      if (timer) timer.cancel();
    }
    this.setConnected(true);
  }

  async close(): Promise<void> {
    this.closeController.abort();
    if (this.connection === undefined) return this.borrowedConnection.destroy();
    // The package may take minutes to notice a silent server.
    void closeWhenSilent(this.borrowedConnection);
    await this.borrowedConnection.close();
  }
}

class SharedBus extends NatsBus {
  readonly isShared = true;
}

function inboxPrefixOf(client: NatsClient, requestedPrefix: string | undefined): string | undefined {
  const validationError = validateInboxPrefix(requestedPrefix);
  if (validationError !== undefined) throw validationError;
  // Both versions have this property, but not in their types. If a wrapper hides it, the option stands in.
  const connectionPrefix = (client as { readonly options?: { readonly inboxPrefix?: string } }).options?.inboxPrefix;
  if (!connectionPrefix || !requestedPrefix || connectionPrefix === requestedPrefix)
    return connectionPrefix || requestedPrefix;
  const message = `the option inboxPrefix is ${requestedPrefix}, but the connection has ${connectionPrefix}. Omit the option`;
  throw new RingraftError('BAD_REQUEST', message, { fields: { option: 'inboxPrefix' } });
}

/**
 * Returns a bus with the lane `client`, which is disconnected until its `open` resolves. Without a timeout, that waits for
 * as long as the connection reconnects. Closing the bus leaves the connection open.
 */
export function borrowedBus(client: NatsClient, timeoutMs?: number, inboxPrefix?: string): NatsBus {
  const prefix = inboxPrefixOf(client, inboxPrefix);
  return new SharedBus(['client'], (_, events) => new BorrowedLane(client, timeoutMs, events), prefix);
}

/** Returns an open `borrowedBus`. */
export async function borrowConnection(client: NatsClient, timeoutMs: number, inboxPrefix?: string): Promise<Bus> {
  const bus = borrowedBus(client, timeoutMs, inboxPrefix);
  await bus.open();
  return bus;
}
