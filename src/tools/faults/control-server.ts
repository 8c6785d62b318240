/** Serves fault control on a Unix socket, for other processes of the same user. */
import { chmodSync, rmSync } from 'node:fs';
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import { connect } from 'node:net';
import { isRingraftError, messageOf, RingraftError } from '../../base/index.js';
import { controlOperations, encodeError, type FaultControlResponse, performOperation } from './control-protocol.js';
import type { FaultControl } from './types.js';

const maxBodyBytes = 4 * 1024 * 1024;
/** Only the owner has access, because any process that can write to the socket can stop the cluster. */
const socketMode = 0o600;

async function readBody(request: IncomingMessage): Promise<unknown> {
  const chunks: Buffer[] = [];
  let bytes = 0;
  try {
    for await (const chunk of request as AsyncIterable<Buffer>) {
      bytes += chunk.length;
      if (bytes > maxBodyBytes)
        throw new RingraftError('TOO_LARGE', `the request must be at most ${maxBodyBytes} bytes`);
      chunks.push(chunk);
    }
    return bytes === 0 ? {} : JSON.parse(Buffer.concat(chunks).toString());
  } catch (cause) {
    if (isRingraftError(cause)) throw cause;
    // An aborted request ends up here too. The message does not fit it, but its client no longer reads the response.
    throw new RingraftError('BAD_REQUEST', `the request is not valid JSON: ${messageOf(cause)}`, { cause });
  }
}

async function executeControlRequest(control: FaultControl, request: IncomingMessage): Promise<FaultControlResponse> {
  try {
    const operation = controlOperations.find((name) => request.method === 'POST' && request.url === `/${name}`);
    if (operation === undefined)
      throw new RingraftError('BAD_REQUEST', `unknown request ${request.method} ${request.url}`);
    return { result: await performOperation(control, operation, await readBody(request)) };
  } catch (error) {
    if (!isRingraftError(error)) throw error;
    return { error: encodeError(error) };
  }
}

async function serveControlRequest(
  control: FaultControl,
  request: IncomingMessage,
  response: ServerResponse,
): Promise<void> {
  const controlResponse = await executeControlRequest(control, request);
  response.writeHead('error' in controlResponse ? 400 : 200, {
    'Content-Type': 'application/json',
    Connection: 'close',
  });
  response.end(JSON.stringify(controlResponse));
}

const isListening = (socketPath: string): Promise<boolean> =>
  new Promise((resolve) => {
    const socket = connect(socketPath);
    socket.on('connect', () => resolve(true)).on('error', () => resolve(false));
    socket.on('connect', () => socket.destroy());
  });

export type ControlServer = { close(): Promise<void> };

/**
 * Rejects with CONFLICT if a server already listens on the socket. A socket file left by a crashed server is replaced.
 */
export async function serveFaultControl(control: FaultControl, socketPath: string): Promise<ControlServer> {
  if (await isListening(socketPath)) {
    throw new RingraftError('CONFLICT', `a fault server is already listening on ${socketPath}`);
  }
  rmSync(socketPath, { force: true });
  // An error that is not a `RingraftError` is a bug, and ends the process.
  const server = createServer((request, response) => void serveControlRequest(control, request, response));
  const previousUmask = process.umask(0o777 & ~socketMode);
  try {
    await listen(server, socketPath);
  } finally {
    process.umask(previousUmask);
  }
  chmodSync(socketPath, socketMode);
  return {
    close: () =>
      new Promise((resolve) => {
        server.close(() => resolve());
        server.closeAllConnections();
      }),
  };
}

function listen(server: Server, socketPath: string): Promise<void> {
  return new Promise((resolve, reject) => {
    server.once('error', (cause) => {
      reject(new RingraftError('UNREACHABLE', `cannot listen on ${socketPath}: ${messageOf(cause)}`, { cause }));
    });
    server.listen(socketPath, resolve);
  });
}
