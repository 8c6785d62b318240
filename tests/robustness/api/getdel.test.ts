/** Goal: getdel removes a value permanently and returns it to exactly one caller, through every API. */
import { setTimeout as sleep } from 'node:timers/promises';
import t from '#tap';
import { type BusMessage, connectNats } from '../../../src/protocol/transport/index.js';
import { readyCluster } from '../../support/cluster.js';

const cluster = await readyCluster(t, { shards: 4, inProcess: ['n2', 'n3'] });
const client = await cluster.client();

t.test('each value goes to one of many concurrent callers, also while leaders die', async (t) => {
  const keys = Array.from({ length: 200 }, (_, at) => `job/${at}`);
  await client.putMany(
    'default',
    keys.map((key) => [key, `work of ${key}`] as const),
  );
  const askers = await Promise.all([client, cluster.client(), cluster.client()]);
  const taken = new Map<string, string[]>(keys.map((key) => [key, []]));
  const asking = keys.flatMap((key) =>
    askers.map(async (requester) => {
      const found = await requester.getdel('default', key);
      if (found !== undefined) taken.get(key)?.push(found.value.toString());
    }),
  );
  await sleep(5);
  await cluster.signal('n1', 'SIGKILL');
  await Promise.all(asking);
  t.same(
    [...taken],
    keys.map((key) => [key, [`work of ${key}`]]),
  );
  t.equal(await client.count('default', { prefix: Buffer.from('job/') }), 0);
});

/** Sends one request to the public API and returns its response. */
async function sendRequest(subject: string, headers: Record<string, string> = {}): Promise<BusMessage> {
  const bus = await connectNats({ servers: [cluster.nats.url], name: 'asker' }, ['client']);
  const inbox = bus.newInbox();
  try {
    return await new Promise((resolve) => {
      bus.subscribe('client', inbox, resolve);
      bus.publish('client', subject, Buffer.alloc(0), { replyTo: inbox, headers });
    });
  } finally {
    await bus.close();
  }
}

t.test('getdel works through the NATS API and kvctl, and when retried with the same request id', async (t) => {
  const { revision } = await client.put('default', 'a', 'first');
  const named = { 'Kv-Request-Id': 'once' };
  const first = await sendRequest('kv.getdel.default.a', named);
  t.equal(first.payload.toString(), 'first');
  t.ok(Number(first.headers?.['Kv-Revision']) > revision);
  await client.put('default', 'a', 'second');
  const again = await cluster.kvctl(['getdel', 'a', '--request-id', 'once']);
  t.equal(again.stdout.toString(), 'first', 'the same request has the same answer, by whichever door');
  const next = await cluster.kvctl(['getdel', 'a', '-o', 'json']);
  t.match(JSON.parse(next.stdout.toString()), { key: 'a', value: 'second' });
  t.match(await cluster.kvctl(['getdel', 'a']), { code: 3, stderr: /NOT_FOUND/ });
  t.equal((await sendRequest('kv.getdel.default.a')).headers?.['Nats-Service-Error-Code'], '404');
});
