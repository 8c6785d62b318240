/** The HTTP front. Requests and responses are JSON, and a session's token is sent as `Authorization: Bearer TOKEN`. */
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import { json } from 'node:stream/consumers';
import { isRingraftError } from 'ringraft';
import { logIn, register, rememberViewed, sessionOf } from './accounts.js';
import { addToCart, listOrders, placeOrder, watchOpenOrders } from './orders.js';
import { Refusal, type Shop } from './shop.js';

const maxBodyBytes = 4096;
const maxTextLength = 200;

async function bodyOf(request: IncomingMessage): Promise<Record<string, unknown>> {
  if (!(Number(request.headers['content-length']) <= maxBodyBytes)) {
    throw new Refusal(413, `the body needs a Content-Length of at most ${maxBodyBytes}`);
  }
  const body = await json(request).catch(() => undefined);
  if (typeof body !== 'object' || body === null) throw new Refusal(400, 'the body must be a JSON object');
  return { ...body };
}

function asText(name: string, value: unknown): string {
  if (typeof value === 'string' && value !== '' && value.length <= maxTextLength) return value;
  throw new Refusal(400, `${name} must be a text of 1 to ${maxTextLength} characters`);
}

function asCount(name: string, value: unknown): number {
  if (typeof value === 'number' && Number.isInteger(value) && value >= 1 && value <= 100) return value;
  throw new Refusal(400, `${name} must be a whole number from 1 to 100`);
}

/** Sends the user's open orders as server-sent events, until the browser disconnects. */
async function streamOpenOrders(shop: Shop, userId: string, response: ServerResponse): Promise<void> {
  if (response.closed) return;
  const closed = new AbortController();
  response.on('close', () => closed.abort());
  response.setHeader('Content-Type', 'text/event-stream');
  for await (const orders of watchOpenOrders(shop, userId, closed.signal)) {
    response.write(`data: ${JSON.stringify(orders)}\n\n`);
  }
}

async function route(shop: Shop, request: IncomingMessage, response: ServerResponse): Promise<unknown> {
  const { pathname, searchParams } = new URL(request.url ?? '/', 'http://localhost');
  const endpoint = `${request.method} ${pathname}`;
  if (endpoint === 'POST /users' || endpoint === 'POST /sessions') {
    const body = await bodyOf(request);
    const [email, password] = [asText('email', body.email), asText('password', body.password)];
    if (endpoint === 'POST /users') return { userId: await register(shop, email, password) };
    return { token: await logIn(shop, email, password) };
  }

  const token = request.headers.authorization?.replace(/^Bearer /, '') ?? '';
  const session = await sessionOf(shop, token);
  const requestId = () => asText('Idempotency-Key', request.headers['idempotency-key']);
  switch (endpoint) {
    case 'GET /session':
      return session;
    case 'GET /article': {
      const article = await shop.stock.get(asText('sku', searchParams.get('sku')));
      if (article === undefined) throw new Refusal(404, 'there is no such article');
      await rememberViewed(shop, token, article.key);
      return { available: article.value.available };
    }
    case 'POST /cart': {
      const { sku, quantity } = await bodyOf(request);
      return addToCart(shop, session.userId, asText('sku', sku), asCount('quantity', quantity), requestId());
    }
    case 'POST /orders':
      return placeOrder(shop, session.userId, requestId());
    case 'GET /orders': {
      const limit = asCount('limit', Number(searchParams.get('limit') ?? 20));
      return listOrders(shop, session.userId, limit, searchParams.get('after') ?? undefined);
    }
    case 'GET /orders/open':
      return streamOpenOrders(shop, session.userId, response);
    default:
      throw new Refusal(404, `there is no ${endpoint}`);
  }
}

function refusalOf(error: unknown): Refusal {
  if (error instanceof Refusal) return error;
  if (isRingraftError(error, 'CLOSED')) return new Refusal(503, 'the shop is shutting down');
  console.error(error);
  // After `unknown`, the Idempotency-Key makes a retry safe. A CONFLICT means that other writers won until the timeout.
  if (isRingraftError(error) && (error.mayRetry || error.happened === 'unknown' || error.code === 'CONFLICT')) {
    return new Refusal(503, 'send the same request again');
  }
  return new Refusal(500, 'internal error');
}

export function createShopServer(shop: Shop): Server {
  return createServer(async (request, response) => {
    const send = (status: number, body: unknown) => {
      if (response.headersSent) response.end();
      else response.writeHead(status, { 'Content-Type': 'application/json' }).end(`${JSON.stringify(body)}\n`);
    };
    try {
      send(200, await route(shop, request, response));
    } catch (error) {
      const { status, message } = refusalOf(error);
      send(status, { error: message });
    }
  });
}
