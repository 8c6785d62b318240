/**
 * Goal: ten thousand simultaneous requests are all served, and leave a cluster healthy and its memory bounded.
 * Method: a real cluster, and requests over one plain NATS connection.
 */
import t from '#tap';
import { type Bus, connectNats } from '../../../src/protocol/transport/index.js';
import { readyCluster } from '../../support/cluster.js';
import { residentBytes } from '../../support/real-cluster/process-stats.js';

const requests = 10_000;
/** Only guards against a hang. */
const timeoutMs = 120_000;
/**
 * The allowed memory growth of each node. It is generous, but far below what ten thousand unbounded bodies would take.
 */
const maxGrowthBytes = 400 * 1024 * 1024;

type Request = [subject: string, body: Buffer];

/** Sends all requests at once. Resolves with the number of responses of each status. */
function flood(
  bus: Bus,
  request: (at: number) => Request,
  headers: Record<string, string>,
): Promise<Record<string, number>> {
  return new Promise((resolve) => {
    const inbox = bus.newInbox();
    const answered = new Set<string>();
    const counts: Record<string, number> = {};
    bus.subscribe('client', `${inbox}.*`, (response) => {
      if (answered.has(response.subject)) throw new Error(`two responses on ${response.subject}`);
      const status = response.noResponders ? 'nobody' : (response.headers?.['Nats-Service-Error-Code'] ?? 'ok');
      counts[status] = (counts[status] ?? 0) + 1;
      if (answered.add(response.subject).size === requests) resolve(counts);
    });
    for (let at = 0; at < requests; at++) bus.publish('client', ...request(at), { replyTo: `${inbox}.${at}`, headers });
  });
}

t.test('10,000 simultaneous requests are served, and the cluster stays healthy', async (t) => {
  const cluster = await readyCluster(t);
  const client = await cluster.client();
  for (let at = 0; at < 50; at++) await client.put('default', `before/${at}`, `${at}`);
  const pids = cluster.nodeIds.map((id) => cluster.pidOf(id) ?? 0);
  const bus = await connectNats({ servers: [cluster.nats.url], name: 'flood' }, ['client']);
  t.teardown(() => bus.close());
  const before = pids.map(residentBytes);

  const value = Buffer.alloc(1024, 'x');
  const floods: Record<string, (at: number) => Request> = {
    puts: (at) => [`kv.put.default.flood/${at}`, value],
    'puts of one key': () => ['kv.incr.default.counter', Buffer.alloc(0)],
    gets: (at) => [`kv.get.default.flood/${at}`, Buffer.alloc(0)],
    'JSON puts': (at) => ['kv.put.default', Buffer.from(JSON.stringify({ key: `json/${at}`, value: 'v', timeoutMs }))],
  };
  for (const [what, request] of Object.entries(floods)) {
    t.same(await flood(bus, request, { 'Kv-Timeout': `${timeoutMs}` }), { ok: requests }, what);
  }
  // Each count reads all the keys written above, which is far more work than the cluster can do in a second.
  const counts = await flood(bus, () => ['kv.count.default', Buffer.from('{"timeoutMs":1000}')], {});
  t.ok((counts['504'] ?? 0) > 0, 'costly counts: the excess times out');
  t.same(
    Object.keys(counts).filter((status) => !['ok', '429', '504'].includes(status)),
    [],
  );

  t.same(
    cluster.nodeIds.map((id) => cluster.pidOf(id)),
    pids,
    'every node still runs',
  );
  const growth = pids.map((pid, at) => residentBytes(pid) - (before[at] ?? 0));
  t.comment(`memory grew by ${growth.map((bytes) => `${Math.round(bytes / 1e6)} MB`).join(', ')}`);
  for (const bytes of growth) t.ok(bytes < maxGrowthBytes, 'memory is bounded');
  for (let at = 0; at < 50; at++) t.equal((await client.get('default', `before/${at}`))?.value.toString(), `${at}`);
  const counted = await client.get('default', 'counter');
  t.equal(Number(counted?.value), requests, 'every increment happened once');
});
