import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import test from '#ava';
import { openStorage } from '../../../../src/tools/backup-targets/index.js';

test('a URL with an unknown scheme is not a directory', (t) => {
  for (const place of ['gs://b/x', 'az://b', 'file:///x', 'S3://b', 's3:/b']) {
    t.throws(() => openStorage(place, { env: {} }), { message: /unsupported backup location/ });
  }
});

test('S3 storage reports a web server and a wrong region, and retries RequestTimeout', async (t) => {
  const queued: [number, string][] = [];
  const server = createServer((request, response) => {
    const [status, body] = queued.shift() ?? [200, '<html></html>'];
    request.resume().on('end', () => response.writeHead(status, { connection: 'close' }).end(body));
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  try {
    const endpoint = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
    const env = { AWS_ENDPOINT_URL: endpoint, AWS_ACCESS_KEY_ID: 'a', AWS_SECRET_ACCESS_KEY: 'b' };
    const storage = openStorage('s3://bucket', { env });
    await t.throwsAsync(storage.put('a', Buffer.from('x')), { message: /not an S3 response/ });
    await t.throwsAsync(storage.list(''), { message: /not an S3 response/ });
    queued.push([301, '<Error><Region>eu-west-1</Region></Error>']);
    await t.throwsAsync(storage.get('a'), { message: /AWS_REGION=eu-west-1/ });
    queued.push([400, '<Error><Code>RequestTimeout</Code></Error>'], [200, 'x']);
    t.deepEqual(await storage.get('a'), Buffer.from('x'));
  } finally {
    server.close();
  }
});
