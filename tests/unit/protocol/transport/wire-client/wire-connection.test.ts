/**
 * Goal: a burst of messages on one connection leaves turns of the event loop to timers and other connections.
 * Method: a loopback server that writes the whole burst at once.
 */
import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import test from '#ava';
import { WireConnection } from '../../../../../src/protocol/transport/wire-client/wire-connection.js';

test('a burst is read over many turns of the event loop', async (t) => {
  const count = 50_000;
  const server = createServer((socket) => socket.end(`MSG ${'s'.repeat(21)} 1 0\r\n\r\n`.repeat(count)));
  t.teardown(() => server.close());
  await once(server.listen(0, '127.0.0.1'), 'listening');
  let [received, inTurn, maxInTurn] = [0, 0, 0];
  class Counting extends WireConnection {
    override onMessage(...message: Parameters<WireConnection['onMessage']>): void {
      super.onMessage(...message);
      received++;
      if (inTurn++ === 0) setImmediate(() => (inTurn = 0));
      maxInTurn = Math.max(maxInTurn, inTurn);
    }
  }
  await new Counting('127.0.0.1', (server.address() as AddressInfo).port).closed;
  t.is(received, count);
  t.true(maxInTurn <= 4096, `${maxInTurn} messages in one turn`);
});
