/**
 * Goal: a burst of messages on one connection leaves turns of the event loop to timers and other connections.
 * Method: a loopback server that writes the whole burst at once.
 */
import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import test, { type ExecutionContext } from '#ava';
import { WireConnection } from '../../../../../src/protocol/transport/wire-client/wire-connection.js';

/** Returns the most messages that one turn delivers. */
async function receiveBurst(t: ExecutionContext, count: number, bytes: number, onMessage = () => {}): Promise<number> {
  const message = `MSG ${'s'.repeat(21)} 1 ${bytes}\r\n${'p'.repeat(bytes)}\r\n`;
  const server = createServer((socket) => socket.end(message.repeat(count)));
  t.teardown(() => server.close());
  await once(server.listen(0, '127.0.0.1'), 'listening');
  let [received, inTurn, maxInTurn] = [0, 0, 0];
  class Counting extends WireConnection {
    override onMessage(...message: Parameters<WireConnection['onMessage']>): void {
      super.onMessage(...message);
      onMessage();
      received++;
      if (inTurn++ === 0) setImmediate(() => (inTurn = 0));
      maxInTurn = Math.max(maxInTurn, inTurn);
    }
  }
  await new Counting('127.0.0.1', (server.address() as AddressInfo).port).closed;
  t.is(received, count);
  return maxInTurn;
}

test.serial('a burst is read over many turns of the event loop', async (t) => {
  const maxInTurn = await receiveBurst(t, 50_000, 0);
  t.true(maxInTurn <= 4096, `${maxInTurn} messages in one turn`);
});

test.serial('so is a smaller burst of messages that each block the process for a while', async (t) => {
  const block = () => void Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2);
  const maxInTurn = await receiveBurst(t, 500, 1000, block);
  // The time limit allows 50 messages, and the read that exceeds it up to 64 more.
  t.true(maxInTurn <= 115, `${maxInTurn} messages in one turn`);
});
