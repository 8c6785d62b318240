/**
 * Ports for the few servers that cannot choose their own, because a file must name the port before they start.
 *
 * Invariants:
 * 1. The ports lie below the range from which the kernel assigns ports to listeners and outgoing connections.
 * 2. This process holds the UDP port of the same number until it exits, so no other test gets the TCP port.
 */
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { createServer } from 'node:net';

const firstPort = 10_000;
const portCount = 10_000;

/** Processes begin at different ports, so that they seldom try the same ones. */
let nextOffset = process.pid * 37;

async function reserve(port: number): Promise<number> {
  const reservation = createSocket('udp4').unref();
  const server = createServer();
  try {
    await once(reservation.bind(port, '127.0.0.1'), 'listening');
    await once(server.listen(port, '127.0.0.1'), 'listening');
  } catch (error) {
    reservation.close();
    throw error;
  }
  await once(server.close(), 'close');
  return port;
}

/** Rejects if a `requestedPort` port is in use. */
export async function freePort(requestedPort?: number): Promise<number> {
  if (requestedPort !== undefined) return reserve(requestedPort);
  for (let attempt = 1; ; attempt++) {
    try {
      return await reserve(firstPort + (nextOffset++ % portCount));
    } catch (error) {
      if (attempt === portCount) throw error;
    }
  }
}
