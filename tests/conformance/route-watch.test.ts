/**
 * Goal: a route watch reports a cut route between two other nats-servers, and no dead or frozen server.
 * Method: three real servers, with a proxy in the route between the source and the far server.
 */
import test from '#ava';
import { emptyBytes } from '../../src/base/index.js';
import { connectWire, routeWatcherOf, type WatchRoutes } from '../../src/protocol/transport/index.js';
import { freePort } from '../support/free-port.js';
import { startNatsServer } from '../support/nats/nats-server.js';
import { SiteLink } from '../support/nats/site-link.js';
import { until } from '../support/until.js';

test('a cut route to an advertised server is reported until it heals or the server stops', async (t) => {
  const [link, deadEnd] = [await SiteLink.open(), await SiteLink.open()];
  for (const each of [link, deadEnd]) t.teardown(() => each.close());
  // Servers also dial the advertised route addresses, which would bypass the proxy.
  deadEnd.partition();
  const start = async (...routes: string[]) => {
    const listen = `127.0.0.1:${await freePort()}`;
    const cluster = { name: 'test', listen, routes, advertise: new URL(deadEnd.url).host };
    const server = await startNatsServer(`cluster: ${JSON.stringify(cluster)}`);
    t.teardown(() => server.stop());
    const bus = await connectWire({ name: 'test', servers: [server.url], connectTimeoutMs: 60_000 }, ['client']);
    t.teardown(() => bus.close());
    return { server, bus, route: `nats://${listen}` };
  };
  const far = await start();
  link.forwardTo(far.route);
  const own = await start(far.route);
  const source = await start(own.route, link.url);
  const watch = (routeWatcherOf(own.bus) as WatchRoutes)('beat', source.bus.serverOf?.('client') as string);
  let beats = 0;
  own.bus.subscribe('client', '*', () => {
    beats++;
    watch.onMessage();
  });
  own.bus.publish('client', 'no.subscriber', emptyBytes, { replyTo: 'beat' });
  await own.bus.flush('client');
  t.is(beats, 1, 'the watch does not take the "no responders" of a probe');
  const beatUntil = (what: string, isDone: () => boolean) =>
    until(what, () => {
      source.bus.publish('client', 'beat', emptyBytes);
      return isDone();
    });

  link.partition();
  await beatUntil('the cut is reported', () => watch.hasBrokenRoute());
  link.heal();
  await beatUntil('the route works', () => !watch.hasBrokenRoute());

  process.kill(far.server.pid, 'SIGSTOP');
  beats = 0;
  await beatUntil('the frozen server has missed many messages', () => beats >= 10);
  process.kill(far.server.pid, 'SIGCONT');
  t.false(watch.hasBrokenRoute());

  link.partition();
  await beatUntil('the second cut is reported', () => watch.hasBrokenRoute());
  await far.server.stop();
  await beatUntil('the stopped server no longer counts', () => !watch.hasBrokenRoute());
});
