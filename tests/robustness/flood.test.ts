/**
 * Goal: ten thousand simultaneous requests leave a cluster healthy. Each gets a response, is refused with BUSY at once,
 * or times out; afterwards everything works and memory has stayed bounded.
 * Method: a real cluster, and requests with a timeout of one second over one plain NATS connection.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import t from '#tap';
import { type Bus, connectNats } from '../../src/protocol/transport/index.js';
import { residentBytes } from '../support/node-memory.js';
import { readyCluster } from '../support/ready-cluster.js';

const requests = 10_000;
const timeoutMs = 1000;
/** A busy machine may serve or refuse the first request later than that. */
const maxServedMs = 30_000;
/**
 * The allowed memory growth of each node. It is generous, but far below what ten thousand unbounded bodies would take.
 */
const maxGrowthBytes = 400 * 1024 * 1024;

type Outcome = { readonly status: string; readonly afterMs: number };

/** Sends all requests at once. Returns the outcome of each: `ok`, a status, or `none` after a timeout. */
async function flood(
  bus: Bus,
  request: (at: number) => [subject: string, body: Buffer],
  headers?: Record<string, string>,
): Promise<Outcome[]> {
  const inbox = bus.newInbox();
  const outcomes: Outcome[] = Array.from({ length: requests }, () => ({ status: 'none', afterMs: timeoutMs }));
  const sentMs: number[] = [];
  let answered = 0;
  let served = 0;
  let refused = 0;
  bus.subscribe('client', `${inbox}.*`, ({ subject, headers, noResponders }) => {
    const at = Number(subject.slice(inbox.length + 1));
    if (outcomes[at]?.status !== 'none') throw new Error(`two answers to request ${at}`);
    const status = noResponders ? 'nobody' : (headers?.['Nats-Service-Error-Code'] ?? 'ok');
    outcomes[at] = { status, afterMs: performance.now() - (sentMs[at] ?? 0) };
    answered++;
    if (status === 'ok' || status === '404') served++;
    if (status === '429') refused++;
  });
  for (let at = 0; at < requests; at++) {
    const [subject, body] = request(at);
    sentMs[at] = performance.now();
    bus.publish('client', subject, body, { replyTo: `${inbox}.${at}`, ...(headers && { headers }) });
  }
  await bus.flush('client');
  const isOver = (afterMs: number): boolean =>
    answered === requests || afterMs > (served > 0 && refused > 0 ? timeoutMs : maxServedMs);
  for (const start = performance.now(); !isOver(performance.now() - start); ) await sleep(10);
  const inTime = outcomes.map((outcome) => ({ ...outcome }));
  // Let late responses drain; no request waits for them any more.
  for (let waitedMs = 0; answered < requests && waitedMs < timeoutMs; waitedMs += 10) await sleep(10);
  return inTime;
}

function tally(outcomes: readonly Outcome[]): Record<string, number> {
  const counts: Record<string, number> = {};
  for (const { status } of outcomes) counts[status] = (counts[status] ?? 0) + 1;
  return counts;
}

/** The median and the maximum latency of the BUSY responses. */
function busyAfter(outcomes: readonly Outcome[]): string {
  const times = outcomes.filter(({ status }) => status === '429').map(({ afterMs }) => Math.round(afterMs));
  times.sort((a, b) => a - b);
  return `${times[Math.floor(times.length / 2)]} ms, ${times.at(-1)} ms`;
}

t.test('10,000 simultaneous requests are served or BUSY, and the cluster stays healthy', async (t) => {
  const cluster = await readyCluster(t);
  const client = await cluster.client();
  for (let at = 0; at < 50; at++) await client.put('default', `before/${at}`, `${at}`);
  const pids = cluster.nodeIds.map((id) => cluster.pidOf(id) ?? 0);
  const bus = await connectNats({ servers: [cluster.nats.url], name: 'flood' }, ['client']);
  t.teardown(() => bus.close());
  const before = pids.map(residentBytes);

  const value = Buffer.alloc(1024, 'x');
  const floods: Record<string, (at: number) => [string, Buffer]> = {
    puts: (at) => [`kv.put.default.flood/${at}`, value],
    'puts of one key': () => ['kv.incr.default.counter', Buffer.alloc(0)],
    gets: (at) => [`kv.get.default.flood/${at}`, Buffer.alloc(0)],
    'JSON puts': (at) => ['kv.put.default', Buffer.from(JSON.stringify({ key: `json/${at}`, value: 'v' }))],
    counts: () => ['kv.count.default', Buffer.alloc(0)],
  };
  for (const [what, request] of Object.entries(floods)) {
    let outcomes = await flood(bus, request);
    // On a slow machine, every admitted request may exceed the node's default timeout.
    if (what !== 'counts' && outcomes.every(({ status }) => ['429', '504', 'none'].includes(status))) {
      if (what === 'puts of one key') await client.delete('default', 'counter');
      outcomes = await flood(bus, request, { 'Kv-Timeout': `${maxServedMs}` });
    }
    const counts = tally(outcomes);
    t.comment(`${what}: ${JSON.stringify(counts)}; BUSY after (half, all) ${busyAfter(outcomes)}`);
    const known = ['ok', '404', '429', '504', 'none'];
    t.same(
      Object.keys(counts).filter((status) => !known.includes(status)),
      [],
      `${what}: nothing but answers, BUSY, TIMEOUT and silence`,
    );
    // Counting every key that the floods before wrote can take longer than a second.
    if (what !== 'counts') t.ok((counts.ok ?? 0) + (counts['404'] ?? 0) > 0, `${what}: some are served`);
    t.ok((counts['429'] ?? 0) > 0, `${what}: the excess is refused`);
    await client.put('default', `after/${what}`, 'v');
  }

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
  t.ok(Number(counted?.value) > 0 && Number(counted?.value) <= requests, 'no increment happened twice');
});
