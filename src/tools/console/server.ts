/**
 * The HTTP server of the web console. It listens on loopback only, and accesses the cluster with the permissions of the
 * user who started it.
 */
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { RingraftError } from '../../base/index.js';
import { type AdmittedRequest, admit } from './admission.js';
import { sendError, sendJson } from './bodies.js';
import { ClusterPoller } from './cluster-poller.js';
import type { ConsoleDeps } from './deps.js';
import { KeyWriter } from './key-writes.js';
import { readPageFiles } from './page-files.js';
import { handleCommand, handleQuery, isCommandPath, isQueryPath } from './requests.js';

const loopbackAddress = '127.0.0.1';
/** Each open page holds up to two connections for its event streams. */
const maxConnections = 200;

/**
 * The Content Security Policy. It allows only this server's resources and no injected markup, so a value that looks
 * like HTML stays text.
 */
const contentSecurityPolicy = [
  "default-src 'none'",
  "script-src 'self'",
  "style-src 'self'",
  "img-src 'self'",
  "connect-src 'self'",
  "base-uri 'none'",
  "form-action 'none'",
  "frame-ancestors 'none'",
  "require-trusted-types-for 'script'",
].join('; ');

const responseHeaders = {
  'content-security-policy': contentSecurityPolicy,
  'cache-control': 'no-store',
  'cross-origin-opener-policy': 'same-origin',
  'cross-origin-resource-policy': 'same-origin',
  // The URL contains the token, which must not leak in a Referer header.
  'referrer-policy': 'no-referrer',
  'x-content-type-options': 'nosniff',
  'x-frame-options': 'DENY',
};

export type RunningConsole = {
  /** The URL, including the token. */
  readonly url: string;
  close(): Promise<void>;
};

async function listen(server: ReturnType<typeof createServer>, port: number): Promise<void> {
  server.listen(port, loopbackAddress);
  try {
    await once(server, 'listening');
  } catch (cause) {
    const { code = '' } = cause as NodeJS.ErrnoException;
    const reason = code === 'EADDRINUSE' ? 'it is already in use; choose another with --port' : code;
    throw new RingraftError('CONFIG', `cannot listen on port ${port}: ${reason}`, { cause });
  }
}

/** Port 0 selects any free port. */
export async function startConsole(deps: ConsoleDeps, port: number, pages = readPageFiles()): Promise<RunningConsole> {
  const token = randomBytes(24).toString('base64url');
  const poller = new ClusterPoller(deps);
  const closeController = new AbortController();
  const requestDeps = { ...deps, poller, keyWriter: new KeyWriter(deps), closeSignal: closeController.signal };

  async function handleRequest(
    { path, query }: AdmittedRequest,
    request: IncomingMessage,
    response: ServerResponse,
  ): Promise<void> {
    const { method } = request;
    const page = pages.get(path);
    if (method === 'POST' && isCommandPath(path)) {
      await handleCommand(requestDeps, path, { query, request, response });
    } else if (method !== 'GET') {
      sendJson(response, 405, {
        error: { code: 'BAD_REQUEST', message: `method ${method} is not allowed for this path`, happened: 'no' },
      });
    } else if (page !== undefined) {
      response.writeHead(200, { 'content-type': page.type });
      response.end(page.bytes);
    } else if (isQueryPath(path)) {
      await handleQuery(requestDeps, path, { query, request, response });
    } else {
      throw new RingraftError('NOT_FOUND', `path not found: /${path}`);
    }
  }

  const server = createServer((request, response) => {
    for (const [name, value] of Object.entries(responseHeaders)) response.setHeader(name, value);
    const { host, origin } = request.headers;
    const admitted = admit({ url: request.url, host, origin }, token);
    if (!('status' in admitted) && request.url === `/${token}`) {
      // The pages use relative URLs, which need the trailing slash.
      response.writeHead(308, { location: `/${token}/` });
      response.end();
      return;
    }
    if ('status' in admitted) {
      response.writeHead(admitted.status, { 'content-type': 'text/plain; charset=utf-8' });
      response.end(`${admitted.text}\n`);
      return;
    }
    handleRequest(admitted, request, response).catch((error: unknown) => sendError(response, error));
  });
  server.maxConnections = maxConnections;
  await listen(server, port);
  const polling = poller.run(closeController.signal);
  return {
    url: `http://${loopbackAddress}:${(server.address() as AddressInfo).port}/${token}/`,
    async close() {
      closeController.abort();
      server.close();
      server.closeAllConnections();
      await polling;
    },
  };
}
