/** The client of the fault server's control socket. */
import { request } from 'node:http';
import { messageOf, RingraftError } from '../../base/index.js';
import { decodeError, type FaultControlOperation } from './control-protocol.js';
import type { FaultControl, LinkFault, ProbeResult } from './types.js';

/** The response timeout, in addition to the duration of a probe. */
const responseTimeoutMs = 30_000;

function postRequest(socketPath: string, path: string, body: string, timeoutMs: number): Promise<string> {
  return new Promise((resolve, reject) => {
    const httpRequest = request({ socketPath, path, method: 'POST', agent: false, timeout: timeoutMs }, (response) => {
      const chunks: Buffer[] = [];
      response.on('data', (chunk: Buffer) => chunks.push(chunk));
      response.on('end', () => resolve(Buffer.concat(chunks).toString()));
      response.on('error', reject);
    });
    httpRequest.on('timeout', () => httpRequest.destroy(new Error(`timed out after ${timeoutMs} ms`)));
    httpRequest.on('error', reject);
    httpRequest.end(body);
  });
}

async function callServer(
  socketPath: string,
  operation: FaultControlOperation,
  body: unknown,
  extraTimeoutMs = 0,
): Promise<unknown> {
  let response: { readonly result?: unknown; readonly error?: unknown };
  try {
    response = JSON.parse(
      await postRequest(socketPath, `/${operation}`, JSON.stringify(body), responseTimeoutMs + extraTimeoutMs),
    ) as typeof response;
  } catch (cause) {
    const { code } = cause as NodeJS.ErrnoException;
    const wasNeverSent = code === 'ENOENT' || code === 'ECONNREFUSED' || code === 'EACCES';
    throw new RingraftError(
      'UNREACHABLE',
      `cannot reach the fault server at ${socketPath}: ${messageOf(cause)}. In the cluster's directory, run \`kvctl down\` and \`kvctl up --topology clustered\``,
      {
        happened: wasNeverSent ? 'no' : 'unknown',
        cause,
      },
    );
  }
  if (response.error !== undefined) throw decodeError(response.error);
  return response.result;
}

/**
 * The client connects for each operation, so it need not be closed. Operations throw UNREACHABLE if no server is
 * running.
 */
export const connectFaultControl = (socketPath: string): FaultControl => ({
  async inject(fault) {
    await callServer(socketPath, 'inject', { fault });
  },
  remove: async (id) => (await callServer(socketPath, 'remove', { id })) as boolean,
  heal: async () => (await callServer(socketPath, 'heal', {})) as number,
  list: async () => (await callServer(socketPath, 'list', {})) as readonly LinkFault[],
  reset: async (links) => (await callServer(socketPath, 'reset', { links })) as number,
  probe: async (timeoutMs, bytes = 0) =>
    (await callServer(socketPath, 'probe', { timeoutMs, bytes }, timeoutMs)) as readonly ProbeResult[],
});
