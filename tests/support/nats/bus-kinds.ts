/** The implementations of `Bus` over NATS, for the conformance tests that all of them must pass. */
import { connect as connect3 } from '@nats-io/transport-node';
import { connect as connect2 } from 'nats';
import test, { type ExecutionContext } from '#ava';
import type { Connection } from '../../../src/protocol/transport/connections/connection.js';
import type { Dial } from '../../../src/protocol/transport/connections/nats-dial.js';
import { borrowConnection, connectNats, connectWire } from '../../../src/protocol/transport/index.js';
import { dialLibrary } from '../../../src/protocol/transport/nats-js/library-dial.js';
import { dialWire } from '../../../src/protocol/transport/wire-client/wire-dial.js';

export type BusKind = { readonly name: string; readonly connectBus: typeof connectNats };
export type DiallingKind = BusKind & { readonly dial: Dial<Connection> };

const diallingKinds: readonly DiallingKind[] = [
  { name: 'nats package', connectBus: connectNats, dial: dialLibrary },
  { name: 'own wire code', connectBus: connectWire, dial: dialWire },
];

export const natsVersions = [
  { name: 'nats 2', connectLibrary: connect2 },
  { name: '@nats-io 3', connectLibrary: connect3 },
] as const;

export const quickReconnects = { maxReconnectAttempts: -1, reconnectTimeWait: 20, reconnectJitter: 0 };

const borrowingKinds = natsVersions.map(
  ({ name, connectLibrary }): BusKind => ({
    name: `a connection of ${name}`,
    async connectBus({ servers, user, password }) {
      const login = user && password ? { user, pass: password } : {};
      const connection = await connectLibrary({ servers: [...servers], ...login, ...quickReconnects });
      const bus = await borrowConnection(connection, 60_000);
      const close = bus.close.bind(bus);
      return Object.assign(bus, { close: () => close().then(() => connection.close()) });
    },
  }),
);

type Declare = (title: string, body: (t: ExecutionContext) => Promise<void>) => void;

export const testEach =
  <Kind extends { readonly name: string }>(kinds: readonly Kind[], declare: Declare = test) =>
  (title: string, body: (t: ExecutionContext, kind: Kind) => Promise<void>): void => {
    for (const kind of kinds) declare(`${title} (${kind.name})`, (t) => body(t, kind));
  };

/** The kinds take turns, since they may use the same subjects of one server. */
export const testEveryBus = testEach([...diallingKinds, ...borrowingKinds], test.serial);
/** For the buses that open their own connections. */
export const testDialling = testEach(diallingKinds);
export const testDiallingSerially = testEach(diallingKinds, test.serial);
