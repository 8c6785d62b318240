/** The client of the fault server's control socket. */
import { request } from 'node:http';
import { messageOf, RingraftError } from '../../base/index.js';
import { decodeError, type Operation } from './control-protocol.js';
import type { FaultControl, LinkFault, Reach } from './types.js';

/** The response timeout, in addition to the duration of a probe. */
const answerTimeoutMs = 30_000;

function exchange(socketPath: string, path: string, body: string, timeoutMs: number): Promise<string> {
  return new Promise((resolve, reject) => {
    const sent = request({ socketPath, path, method: 'POST', agent: false, timeout: timeoutMs }, (response) => {
      const chunks: Buffer[] = [];
      response.on('data', (chunk: Buffer) => chunks.push(chunk));
      response.on('end', () => resolve(Buffer.concat(chunks).toString()));
      response.on('error', reject);
    });
    sent.on('timeout', () => sent.destroy(new Error(`timed out after ${timeoutMs} ms`)));
    sent.on('error', reject);
    sent.end(body);
  });
}

async function ask(socketPath: string, operation: Operation, body: unknown, extraMs = 0): Promise<unknown> {
  let answer: { readonly result?: unknown; readonly error?: unknown };
  try {
    answer = JSON.parse(
      await exchange(socketPath, `/${operation}`, JSON.stringify(body), answerTimeoutMs + extraMs),
    ) as typeof answer;
  } catch (cause) {
    const { code } = cause as NodeJS.ErrnoException;
    const neverSent = code === 'ENOENT' || code === 'ECONNREFUSED' || code === 'EACCES';
    throw new RingraftError(
      'UNREACHABLE',
      `cannot reach the fault server at ${socketPath}: ${messageOf(cause)}. Restart the local cluster with \`kvctl down\` and \`kvctl up --topology clustered\``,
      {
        happened: neverSent ? 'no' : 'unknown',
        cause,
      },
    );
  }
  if (answer.error !== undefined) throw decodeError(answer.error);
  return answer.result;
}

/**
 * The client connects for each operation, so it need not be closed. Operations throw UNREACHABLE if no server is
 * running.
 */
export const connectFaultControl = (socketPath: string): FaultControl => ({
  async inject(fault) {
    await ask(socketPath, 'inject', { fault });
  },
  remove: async (id) => (await ask(socketPath, 'remove', { id })) as boolean,
  heal: async () => (await ask(socketPath, 'heal', {})) as number,
  list: async () => (await ask(socketPath, 'list', {})) as readonly LinkFault[],
  reset: async (links) => (await ask(socketPath, 'reset', { links })) as number,
  probe: async (timeoutMs, bytes = 0) =>
    (await ask(socketPath, 'probe', { timeoutMs, bytes }, timeoutMs)) as readonly Reach[],
});
