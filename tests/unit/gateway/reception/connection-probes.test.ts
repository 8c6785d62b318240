/** Goal: only probes that could have been answered make a connection silent. */
import test from '#ava';
import { nodeId } from '../../../../src/base/index.js';
import { ConnectionProbes } from '../../../../src/gateway/reception/connection-probes.js';
import { type ConnectionPresence, encodePresence } from '../../../../src/gateway/reception/presence.js';
import type { Bus, BusMessage } from '../../../../src/protocol/transport/index.js';

const own: ConnectionPresence = {
  node: nodeId('n1'),
  connection: 'a',
  version: 1,
  role: 'member',
  weight: 1,
  subjects: 0,
};
const peer: ConnectionPresence = { ...own, node: nodeId('n2'), connection: 'b' };

test('one probe that was lost before a node reconnected does not make its former connection silent', (t) => {
  let receive = (_message: Partial<BusMessage>): void => {};
  const subscribe = (_lane: string, _subject: string, handler: typeof receive): void => {
    receive = handler;
  };
  const bus = { subscribe, publish: () => {}, isConnected: () => true, newInbox: () => 'inbox' } as unknown as Bus;
  const probes = new ConnectionProbes({
    bus,
    cluster: 'test',
    nodeId: own.node,
    ownPresence: () => own,
    hasRecentContact: () => true,
    onChange: () => {},
  });
  probes.listen();
  receive({ payload: encodePresence({ from: peer }) });
  probes.tick([peer.node]);
  receive({ payload: encodePresence({ from: { ...peer, connection: 'c' } }) });
  probes.tick([peer.node]);
  t.deepEqual(probes.silentPresences, []);
  probes.tick([peer.node]);
  t.deepEqual(probes.silentPresences, [peer]);
});
