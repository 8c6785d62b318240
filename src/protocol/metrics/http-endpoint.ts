/** A small read-only HTTP server with plain text pages, for monitoring systems. */
import { createServer, type ServerResponse } from 'node:http';
import { type AddressInfo, isIPv6 } from 'node:net';
import { messageOf, RingraftError } from '../../base/index.js';

export type Page = { readonly status: number; readonly text: string; readonly type?: string };

/** The page handlers by path, such as `/metrics`. */
export type Pages = Readonly<Record<string, () => Page | Promise<Page>>>;

export type HttpEndpoint = {
  /** Includes the port that was actually bound. */
  readonly url: string;
  close(): Promise<void>;
};

type WebAddress = { readonly host: string; readonly port: number };

const localHost = '127.0.0.1';
const plainText = 'text/plain; charset=utf-8';

/**
 * Parses a listen address. `9100` and `localhost:9100` bind to loopback, and `0.0.0.0:9100` and `[::]:9100` to all
 * interfaces. Throws CONFIG.
 */
export function parseWebAddress(text: string): WebAddress {
  const [, bracketed, plain, digits = text] = /^(?:\[([^\]]+)\]|([^:\s]*)):(\d+)$/.exec(text) ?? [];
  const port = /^\d+$/.test(digits) ? Number(digits) : Number.NaN;
  const isAddress = bracketed === undefined || isIPv6(bracketed);
  if (port >= 0 && port <= 65_535 && isAddress) return { host: bracketed || plain || localHost, port };
  throw new RingraftError(
    'CONFIG',
    `invalid listen address ${text}: use a port or HOST:PORT, such as 9100 or 0.0.0.0:9100`,
  );
}

/** Rejects with UNREACHABLE if the address cannot be bound. */
export async function openHttpEndpoint(address: string, pages: Pages): Promise<HttpEndpoint> {
  const { host, port } = parseWebAddress(address);
  const server = createServer((request, response) => {
    const { method = '' } = request;
    if (method !== 'GET' && method !== 'HEAD') {
      response.setHeader('allow', 'GET, HEAD');
      answer(response, { status: 405, text: 'method not allowed: use GET' });
      return;
    }
    const [path = '/'] = (request.url ?? '/').split('?', 1);
    const page = Object.hasOwn(pages, path) ? pages[path] : undefined;
    if (page === undefined)
      answer(response, { status: 404, text: `not found; available paths: ${Object.keys(pages).join(', ')}` });
    else void pageOf(page).then((found) => answer(response, found));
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
  const { port: ownPort } = server.address() as AddressInfo;
  return {
    url: `http://${isIPv6(host) ? `[${host}]` : host}:${ownPort}`,
    close: () =>
      new Promise((resolve) => {
        server.close(() => resolve());
        server.closeAllConnections();
      }),
  };
}

const pageOf = async (page: Pages[string]): Promise<Page> => {
  try {
    return await page();
  } catch (error) {
    return { status: 500, text: messageOf(error) };
  }
};

function answer(response: ServerResponse, { status, text, type = plainText }: Page): void {
  response.writeHead(status, {
    'content-type': type,
    'cache-control': 'no-store',
    'x-content-type-options': 'nosniff',
  });
  response.end(text.endsWith('\n') ? text : `${text}\n`);
}
