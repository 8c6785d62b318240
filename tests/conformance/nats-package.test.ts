/** Goal: the limits of the `nats` package do not reach the program. Method: real servers on the loopback interface. */
import { once } from 'node:events';
import { type AddressInfo, connect, createServer } from 'node:net';
import { networkInterfaces } from 'node:os';
import { headers, type Msg } from 'nats';
import test from '#ava';
import { connectNats, maxHeaderBytes } from '../../src/protocol/transport/index.js';
import { busMessageOf } from '../../src/protocol/transport/nats-js/library-messages.js';
import { natsVersions, testEach } from '../support/nats/bus-kinds.js';
import { type NatsServer, startNatsServer } from '../support/nats/nats-server.js';

let server: NatsServer;

test.before(async () => {
  server = await startNatsServer();
});
test.after.always(() => server?.stop());

test("an attempt that fails before it has a socket leaves the program's next socket alone", async (t) => {
  const options = { servers: ['127.0.0.1:99999'], name: 'test', connectTimeoutMs: 90 };
  await t.throwsAsync(connectNats(options, ['client']), { code: 'UNREACHABLE' });
  const socket = connect(server.port, '127.0.0.1');
  t.teardown(() => void socket.destroy());
  await once(socket, 'connect');
  t.is(socket.listenerCount('data'), 0);
});

test('an IPv6 address may have a zone', async (t) => {
  const [zone] = Object.entries(networkInterfaces()).find(([, all]) => all?.some((one) => one.address === '::1')) ?? [];
  if (zone === undefined) return void t.pass('this machine has no IPv6');
  const proxy = createServer((near) => {
    const far = connect(server.port, '127.0.0.1').on('error', () => {});
    near
      .on('error', () => {})
      .pipe(far)
      .pipe(near);
  });
  await once(proxy.listen(0, '::1'), 'listening');
  t.teardown(() => void proxy.close());
  const servers = [`[::1%${zone}]:${(proxy.address() as AddressInfo).port}`];
  const bus = await connectNats({ servers, name: 'test', connectTimeoutMs: 60_000 }, ['client']);
  t.true(bus.isConnected('client'));
  await bus.close();
});

testEach(natsVersions)('oversized headers are never decoded', async (t, { connectLibrary }) => {
  const connection = await connectLibrary({ servers: server.url });
  t.teardown(() => connection.close());
  const large = headers();
  large.set('Name', 'x'.repeat(maxHeaderBytes));
  const subscription = connection.subscribe('large', { max: 1 });
  connection.publish('large', 'body', { headers: large as never });
  for await (const message of subscription) {
    let decodings = 0;
    Object.defineProperty(message, 'headers', { get: () => void decodings++ });
    t.deepEqual([busMessageOf(message as Msg).hasBadHeaders, decodings], [true, 0]);
  }
});
