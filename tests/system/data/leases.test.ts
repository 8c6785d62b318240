/**
 * Goal: a lease keeps its keys across the death of the leader, and expires soon after its holder stops renewing it.
 * Method: the NATS API on a real cluster.
 */
import t from '#tap';
import { connectNats } from '../../../src/protocol/transport/index.js';
import { TestCluster } from '../../support/cluster.js';
import { until } from '../../support/until.js';

const cluster = await TestCluster.start({ inProcess: true, shards: 1 });
t.teardown(() => cluster.stop());
const client = await cluster.client();
const bus = await connectNats({ servers: [cluster.nats.url], name: 'asker' }, ['client']);
t.teardown(() => bus.close());

type Answer = { readonly payload: Buffer; readonly headers?: Readonly<Record<string, string>> };

async function sendRequest(subject: string, body = '', headers: Record<string, string> = {}): Promise<Answer> {
  const inbox = bus.newInbox();
  return new Promise<Answer>((resolve) => {
    bus.subscribe('client', inbox, resolve as never);
    bus.publish('client', subject, Buffer.from(body), { replyTo: inbox, headers });
  });
}
const json = async (operation: string, fields: object) =>
  JSON.parse((await sendRequest(`kv.${operation}.default`, JSON.stringify(fields))).payload.toString());

t.test('leases work in JSON', async (t) => {
  const key = '{mail}/worker';
  const { revision } = await json('grant', { key, ttlMs: 600_000 });
  t.match(await json('grant', { key, ttlMs: 600_000 }), {
    error: { code: 'CONFLICT', message: /a lease with this name already exists/, revision },
  });
  const put = { key: '{mail}/address', value: '10.0.0.7', lease: key, leaseRevision: revision };
  t.type((await json('put', put)).revision, 'number');
  t.same(await json('renew', { key, expectedRevision: revision }), { key, revision });
  t.match(await json('renew', { key, expectedRevision: revision + 1 }), { error: { code: 'LEASE_OVER' } });
  t.match(await json('lease', { key }), { grantedMs: 600_000, keyCount: 1, keys: ['{mail}/address'], revision });
  t.match(await json('put', { ...put, key: 'address' }), {
    error: { code: 'BAD_REQUEST', message: /must have the same hash tag as its lease/ },
  });
  t.match(await json('revoke', { key }), { found: true, revision });
  t.match(await json('get', { key: '{mail}/address' }), { error: { code: 'NOT_FOUND' } });
  t.match(await json('lease', { key }), { error: { code: 'NOT_FOUND', message: 'no such lease' } });
  t.match(await json('put', put), { error: { code: 'LEASE_OVER', happened: 'no' } });
  t.match(await json('grant', { key: 'worker', ttlMs: 600_000 }), {
    error: { message: /in braces, such as {jobs}\/worker/ },
  });
  t.match(await json('grant', { key, ttlMs: 10 }), { error: { message: /from 1 s to 24 h, not 10 ms/ } });
  t.match(
    await json('batch', {
      ops: [
        { op: 'grant', key, ttlMs: 1000 },
        { op: 'lease', key: '{no}' },
      ],
    }),
    {
      results: [{ revision: Number }, { error: { code: 'NOT_FOUND' } }],
    },
  );
});

t.test('leases work with the key in the subject', async (t) => {
  const grant = await sendRequest('kv.grant.default.{fax}.worker', '', { 'Kv-Ttl': '600000' });
  const revision = grant.headers?.['Kv-Revision'] as string;
  const put = await sendRequest('kv.put.default.{fax}.address', '10.0.0.8', {
    'Kv-Lease': '{fax}.worker',
    'Kv-Lease-Revision': revision,
  });
  t.ok(Number(put.headers?.['Kv-Revision']) > Number(revision));
  const shown = await sendRequest('kv.lease.default.{fax}.worker');
  t.same(JSON.parse(shown.payload.toString()), ['{fax}.address']);
  t.match(shown.headers, { 'Kv-Granted': '600000', 'Kv-Key-Count': '1', 'Kv-Revision': revision });
  t.equal((await sendRequest('kv.renew.default.{fax}.worker')).headers?.['Kv-Revision'], revision);
  t.equal((await sendRequest('kv.revoke.default.{fax}.worker')).headers?.['Kv-Found'], 'true');
  t.equal((await sendRequest('kv.renew.default.{fax}.worker')).headers?.['Nats-Service-Error-Code'], '410');
});

t.test('leaderless buckets have no leases', async (t) => {
  t.equal((await cluster.kvctl(['bucket', 'create', 'loose', '--mode', 'leaderless'])).code, 0);
  const grant = client.grant('loose', '{a}/b', 5000);
  await t.rejects(grant, {
    code: 'BAD_REQUEST',
    message: /cannot use grant in bucket loose: leaderless buckets do not support leases/,
  });
  const put = client.put('loose', '{a}/c', 'x', { lease: '{a}/b' });
  await t.rejects(put, { code: 'BAD_REQUEST', message: /lease is not for a leaderless bucket/ });
});

t.test('after the leader dies a renewed lease stays, and an abandoned one expires', async (t) => {
  const [kept, left] = ['{jobs}/kept', '{jobs}/left'] as const;
  const ttlMs = 6000;
  const { leaders } = await cluster.untilLed();
  const grantedMs = performance.now();
  for (const lease of [kept, left]) {
    await client.grant('default', lease, ttlMs);
    await client.put('default', `${lease}/key`, 'here', { lease });
  }
  await client.renew('default', kept);
  await cluster.signal(leaders[0] as string, 'SIGKILL');
  // How soon it expires is checked on the virtual clock, in tests/simulation/scenarios/buckets/leases.test.ts.
  await until('the lease that nobody renews is over', async () => {
    await client.renew('default', kept);
    return (await client.get('default', `${left}/key`)) === undefined;
  });
  const livedMs = performance.now() - grantedMs;
  t.ok(livedMs >= ttlMs, `it went after ${Math.round(livedMs)} ms`);
  t.equal((await client.get('default', `${kept}/key`))?.value.toString(), 'here', 'the older one was renewed');
});
