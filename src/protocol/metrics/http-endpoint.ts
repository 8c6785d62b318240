/** A small read-only HTTP server with plain text pages, for monitoring systems. */
import { createServer, type ServerResponse } from 'node:http';
import { type AddressInfo, isIPv6 } from 'node:net';
import { messageOf, RingraftError } from '../../base/index.js';

export type TextPage = { readonly status: number; readonly text: string; readonly type?: string };

/** The page handlers by path, such as `/metrics`. */
export type PageHandlers = Readonly<Record<string, () => TextPage | Promise<TextPage>>>;

export type HttpEndpoint = {
  /** Includes the port that was actually bound. */
  readonly url: string;
  close(): Promise<void>;
};

type HostAndPort = { readonly host: string; readonly port: number };

const localHost = '127.0.0.1';
const plainTextContentType = 'text/plain; charset=utf-8';

/**
 * Parses a listen address. `9100` and `localhost:9100` bind to loopback, and `0.0.0.0:9100` and `[::]:9100` to all
 * interfaces. Throws CONFIG.
 */
export function parseListenAddress(text: string): HostAndPort {
  const [, ipv6Host, plainHost, portText = text] = /^(?:\[([^\]]+)\]|([^:\s]*)):(\d+)$/.exec(text) ?? [];
  const port = /^\d+$/.test(portText) ? Number(portText) : Number.NaN;
  const isValidHost = ipv6Host === undefined || isIPv6(ipv6Host);
  if (port >= 0 && port <= 65_535 && isValidHost) return { host: ipv6Host || plainHost || localHost, port };
  throw new RingraftError(
    'CONFIG',
    `invalid listen address ${text}: use a port or HOST:PORT, such as 9100 or 0.0.0.0:9100`,
  );
}

/** Rejects with UNREACHABLE if the address cannot be bound. */
export async function openHttpEndpoint(address: string, pages: PageHandlers): Promise<HttpEndpoint> {
  const { host, port } = parseListenAddress(address);
  const server = createServer((request, response) => {
    const { method = '' } = request;
    if (method !== 'GET' && method !== 'HEAD') {
      response.setHeader('allow', 'GET, HEAD');
      respond(response, { status: 405, text: 'method not allowed: use GET' });
      return;
    }
    const [path = '/'] = (request.url ?? '/').split('?', 1);
    const handler = Object.hasOwn(pages, path) ? pages[path] : undefined;
    if (handler === undefined)
      respond(response, { status: 404, text: `not found; available paths: ${Object.keys(pages).join(', ')}` });
    else void renderPage(handler).then((renderedPage) => respond(response, renderedPage));
  });
  await new Promise<void>((resolve, reject) => {
    server.once('error', (cause) => {
      reject(
        new RingraftError(
          'UNREACHABLE',
          `cannot listen on ${address}: ${messageOf(cause)}; choose another address or port`,
          { cause },
        ),
      );
    });
    server.listen(port, host, resolve);
  });
  const { port: boundPort } = server.address() as AddressInfo;
  return {
    url: `http://${isIPv6(host) ? `[${host}]` : host}:${boundPort}`,
    close: () =>
      new Promise((resolve) => {
        server.close(() => resolve());
        server.closeAllConnections();
      }),
  };
}

const renderPage = async (handler: PageHandlers[string]): Promise<TextPage> => {
  try {
    return await handler();
  } catch (error) {
    return { status: 500, text: messageOf(error) };
  }
};

function respond(response: ServerResponse, { status, text, type = plainTextContentType }: TextPage): void {
  response.writeHead(status, {
    'content-type': type,
    'cache-control': 'no-store',
    'x-content-type-options': 'nosniff',
  });
  response.end(text.endsWith('\n') ? text : `${text}\n`);
}
