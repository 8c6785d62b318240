/**
 * Goal: the etcd client's own HTTP/2 code interoperates with another implementation. Method: a gRPC server on
 * node:http2 (nghttp2), which closes a connection that violates the protocol.
 */
import { createServer, type Http2Server, type IncomingHttpHeaders, type ServerHttp2Stream } from 'node:http2';
import type { AddressInfo } from 'node:net';
import test, { type ExecutionContext } from '#ava';
import { GrpcConnection, RequestHeaders } from '../../../harness/benchmarks/index.js';

const framed = (message: Buffer): Buffer => {
  const prefix = Buffer.alloc(5);
  prefix.writeUInt32BE(message.length, 1);
  return Buffer.concat([prefix, message]);
};

type Handler = (stream: ServerHttp2Stream, path: string, message: Buffer) => void;

/** Responds with the message that it received. */
const echo: Handler = (stream, _, message) => {
  stream.respond({ ':status': 200, 'content-type': 'application/grpc' }, { waitForTrailers: true });
  stream.on('wantTrailers', () => stream.sendTrailers({ 'grpc-status': '0', 'grpc-message': '' }));
  stream.end(framed(message));
};

async function connected(
  t: ExecutionContext,
  handler: Handler,
  settings: Record<string, number> = {},
): Promise<{
  readonly connection: GrpcConnection;
  readonly seen: Record<string, unknown>[];
  readonly server: Http2Server;
}> {
  const seen: Record<string, unknown>[] = [];
  const server = createServer({ settings });
  server.on('stream', (stream: ServerHttp2Stream, headers: IncomingHttpHeaders) => {
    seen.push({ ...headers });
    const chunks: Buffer[] = [];
    stream.on('data', (chunk: Buffer) => chunks.push(chunk));
    stream.on('error', () => {});
    stream.on('end', () => handler(stream, String(headers[':path']), Buffer.concat(chunks).subarray(5)));
  });
  await new Promise<void>((resolve) => {
    server.listen(0, '127.0.0.1', resolve);
  });
  const connection = await GrpcConnection.connect(`127.0.0.1:${(server.address() as AddressInfo).port}`);
  t.teardown(() => {
    connection.close();
    server.close();
  });
  return { connection, seen, server };
}

test('calls of several methods each get their own response', async (t) => {
  const { connection, seen } = await connected(t, echo);
  const calls = Array.from({ length: 300 }, (_, at) => ({ path: `/service/Method${at % 3}`, text: `message ${at}` }));
  const responses = await Promise.all(calls.map(({ path, text }) => connection.call(path, Buffer.from(text))));
  t.deepEqual(
    responses.map(String),
    calls.map(({ text }) => text),
  );
  t.deepEqual(
    seen.map((headers) => headers[':path']),
    calls.map(({ path }) => path),
  );
  for (const headers of seen) {
    t.like(headers, { ':method': 'POST', ':scheme': 'http', te: 'trailers', 'content-type': 'application/grpc' });
    t.regex(String(headers[':authority']), /^127\.0\.0\.1:\d+$/);
  }
});

test('messages larger than the flow-control windows arrive complete, in both directions', async (t) => {
  const { connection } = await connected(t, echo, { initialWindowSize: 20_000, maxFrameSize: 16_384 });
  const sizes = [0, 1, 16_384, 19_995, 20_000, 65_535, 65_536, 300_000, 1_000_000, 7];
  const messages = sizes.map((size, at) => Buffer.alloc(size, at + 1));
  const responses = await Promise.all(messages.map((message) => connection.call('/service/Echo', message)));
  for (const [at, response] of responses.entries())
    t.true(response.equals(messages[at] as Buffer), `${sizes[at]} bytes`);
});

test('a stream exchanges messages until it is closed, while unary calls continue', async (t) => {
  const server = createServer({ settings: { initialWindowSize: 20_000 } });
  const closed = new Promise<number>((resolve) => {
    server.on('stream', (stream: ServerHttp2Stream, headers: IncomingHttpHeaders) => {
      stream.on('error', () => {});
      stream.respond({ ':status': 200, 'content-type': 'application/grpc' });
      if (headers[':path'] !== '/stream') {
        stream.end(framed(Buffer.from('called')));
        return;
      }
      // Echoes every byte, in chunks that end in the middle of messages.
      stream.on('data', (chunk: Buffer) => {
        stream.write(chunk.subarray(0, 3));
        stream.write(chunk.subarray(3));
      });
      stream.on('close', () => resolve(stream.rstCode));
    });
  });
  await new Promise<void>((resolve) => {
    server.listen(0, '127.0.0.1', resolve);
  });
  const connection = await GrpcConnection.connect(`127.0.0.1:${(server.address() as AddressInfo).port}`);
  t.teardown(() => {
    connection.close();
    server.close();
  });
  const sizes = [1, 0, 300, 65_536, 2];
  const received: number[] = [];
  await new Promise<void>((resolve, reject) => {
    const onMessage = (message: Buffer): void => {
      received.push(message.length);
      if (received.length === sizes.length) resolve();
    };
    const stream = connection.stream('/stream', onMessage, reject);
    for (const size of sizes) stream.send(Buffer.alloc(size, size));
    t.teardown(() => stream.close());
  });
  t.deepEqual(received, sizes);
  t.is(String(await connection.call('/call', Buffer.from('x'))), 'called');
  const other = connection.stream(
    '/stream',
    () => {},
    (error) => t.fail(error.message),
  );
  other.close();
  t.is(await closed, 8);
});

test('a refused or reset call does not affect other calls', async (t) => {
  const { connection } = await connected(t, (stream, path, message) => {
    if (path === '/refused') stream.respond({ ':status': 200, 'grpc-status': '8' }, { endStream: true });
    else if (path === '/reset') stream.close(2);
    else echo(stream, path, message);
  });
  const outcomes = await Promise.allSettled(
    ['/refused', '/fine', '/reset', '/fine'].map((path) => connection.call(path, Buffer.from('x'))),
  );
  t.deepEqual(
    outcomes.map((outcome) => (outcome.status === 'rejected' ? outcome.reason.code : String(outcome.value))),
    ['REFUSED', 'x', 'RESET', 'x'],
  );
});

test('pending and later calls fail when the connection closes', async (t) => {
  const { connection } = await connected(t, (stream) => stream.session?.destroy());
  await t.throwsAsync(connection.call('/any', Buffer.from('x')), { message: /etcd/ });
  await t.throwsAsync(connection.call('/any', Buffer.from('x')), { message: /etcd/ });
});

test('connecting fails if no server listens', async (t) => {
  await t.throwsAsync(GrpcConnection.connect('127.0.0.1:1'), { message: /no etcd answers at 127.0.0.1:1/ });
});

test('repeated headers are sent as table indexes', (t) => {
  const headers = new RequestHeaders('h:1');
  const first = headers.blockOf('/a');
  t.is(
    first.toString('hex'),
    [
      '83', // :method: POST
      '86', // :scheme: http
      '44022f61', // :path, indexed
      '4103683a31', // :authority, indexed
      `5f10${Buffer.from('application/grpc').toString('hex')}`, // content-type (31), indexed
      `4002746508${Buffer.from('trailers').toString('hex')}`, // te, indexed
    ].join(''),
  );
  t.is(headers.blockOf('/a').toString('hex'), '8386c1c0bfbe');
  t.is(headers.blockOf('/b').toString('hex'), '838644022f62c1c0bf');
  t.is(headers.blockOf('/a').toString('hex'), '8386c2c1c0bf');
  t.is(headers.blockOf('/b').toString('hex'), '8386bec1c0bf');
});
