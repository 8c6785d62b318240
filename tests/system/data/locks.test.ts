/**
 * Goal: a lock has one holder at a time, in FIFO order, and a later holder has a greater fencing token. Method: the
 * TypeScript clients of administrators and of applications, and kvctl, while the leader dies.
 */
import { spawn } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { hostname } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import t from '#tap';
import { connect, type WatchEvent } from '../../../src/client/sdk/index.js';
import { kvctlPath, TestCluster } from '../../support/cluster.js';
import { collect } from '../../support/collect.js';
import { until } from '../../support/until.js';

const cluster = await TestCluster.start({ inProcess: true, shards: 2 });
t.teardown(() => cluster.stop());
const client = await cluster.client();
const servers = [cluster.nats.url];
const administrators = await connect({ config: cluster.configPath, servers, timeout: '20s' });
const applications = await connect({ servers, timeout: '20s' });
t.teardown(() => Promise.all([administrators.close(), applications.close()]));
const buckets = [administrators.bucket('default'), applications.bucket('default')];
const bucketAt = (at: number) => buckets[at % buckets.length] as (typeof buckets)[number];

async function leasesOf(lock: string): Promise<readonly { readonly key: string; readonly revision: number }[]> {
  const { leases } = JSON.parse(await cluster.output('lease', 'ls', '-o', 'json'));
  return leases.filter(({ key }: { key: string }) => key.includes(lock));
}

t.test('contenders get a lock in turn, also while the leader dies', async (t) => {
  let holders = 0;
  const numbers: number[] = [];
  const order: number[] = [];
  const work = async (at: number): Promise<void> => {
    const held = await bucketAt(at).lock('deploy', { ttl: '20s' });
    holders++;
    t.equal(holders, 1);
    t.ok(held.isHeld);
    numbers.push(held.fencing);
    order.push(at);
    if (at === 3) await cluster.signal('n1', 'SIGKILL');
    await sleep(20);
    holders--;
    await held.release();
  };
  const all: Promise<void>[] = [];
  for (let at = 0; at < 8; at++) {
    all.push(work(at));
    await sleep(150);
  }
  await Promise.all(all);
  t.same(
    numbers,
    numbers.toSorted((one, other) => one - other),
  );
  t.equal(order.length, 8);
  cluster.startNode('n1');
});

t.test('a holder that loses its lock is notified, and so is a waiter that gives up', async (t) => {
  const held = await bucketAt(0).lock('report');
  await t.rejects(bucketAt(1).lock('report', { wait: 300 }), { code: 'TIMEOUT', happened: 'no' });
  const control = new AbortController();
  const given = bucketAt(1).lock('report', { signal: control.signal });
  setTimeout(() => control.abort(), 200);
  await t.rejects(given, { code: 'CLOSED' });
  const next = bucketAt(1).lock('report');
  const lost = new Promise((resolve) => held.signal.addEventListener('abort', resolve));
  // Revoke the lease, as an administrator would for a hung holder. A shard's leases cannot be listed during a handover.
  const leases = await until('the holder and the waiter are listed', async () => {
    const listed = await leasesOf('report');
    return listed.length === 2 && listed;
  });
  const [first] = leases.toSorted((one, other) => one.revision - other.revision);
  t.equal((await cluster.kvctl(['lease', 'revoke', first?.key ?? ''])).code, 0);
  const second = await next;
  t.ok(second.fencing > held.fencing);
  await lost;
  t.notOk(held.isHeld);
  await second.release();
  t.equal(await client.count('default', { prefix: Buffer.from('{report}/') }), 0);
});

t.test('a semaphore has a fixed number of permits, and an election one leader', async (t) => {
  let [holders, max] = [0, 0];
  await Promise.all(
    Array.from({ length: 9 }, async (_, at) => {
      const held = await bucketAt(at).semaphore('printers', 3);
      max = Math.max(max, ++holders);
      await until('three hold it at once', () => max >= 3);
      await sleep(60);
      holders--;
      await held.release();
    }),
  );
  t.equal(max, 3);
  const first = await bucketAt(0).elect('primary', 'one');
  t.equal(String(await bucketAt(1).leaderOf('primary')), 'one');
  const next = bucketAt(1).elect('primary', 'two');
  await first.proclaim('one, busy');
  t.equal((await cluster.kvctl(['elect', 'primary'])).stdout.toString(), 'one, busy');
  await first.release();
  const second = await next;
  t.equal(String(await bucketAt(0).leaderOf('primary')), 'two');
  await t.rejects(first.proclaim('still me'), { code: 'LEASE_OVER' });
  await second.release();
  t.equal(await bucketAt(0).leaderOf('primary'), undefined);
});

t.test('a lease keeps the keys with which a program registers itself', async (t) => {
  const lease = await bucketAt(1).lease('{mail}/worker', { ttl: '6s' });
  await bucketAt(1).put('{mail}/address', '10.0.0.7', { lease });
  await sleep(9000);
  t.ok(lease.isHeld);
  t.equal(String((await bucketAt(0).get('{mail}/address'))?.value), '10.0.0.7');
  t.match(
    (await cluster.kvctl(['lease', 'show', '{mail}/worker'])).stdout.toString(),
    /left of 6\.0 s.*, 1 key\n\{mail}\/address\n/,
  );
  await lease.release();
  t.equal(await bucketAt(0).get('{mail}/address'), undefined);
  await t.rejects(bucketAt(0).put('{mail}/address', 'x', { lease }), { code: 'LEASE_OVER' });
});

t.test('kvctl runs a command while it holds a lock', async (t) => {
  const file = join(cluster.directory, 'runs');
  writeFileSync(file, '');
  const script = `echo in $KV_FENCING >> '${file}'; sleep 0.2; echo out >> '${file}'; exit 7`;
  const runs = await Promise.all([1, 2, 3].map(() => cluster.kvctlProcess(['lock', 'job', '--', 'sh', '-c', script])));
  t.same(
    runs.map(({ code }) => code),
    [7, 7, 7],
  );
  const lines = readFileSync(file, 'utf8').trim().split('\n');
  t.same(
    lines.map((line) => line.split(' ')[0]),
    ['in', 'out', 'in', 'out', 'in', 'out'],
  );
  const held = await bucketAt(0).lock('job', { holder: 'nightly\n\x1b[2J' });
  const refused = await cluster.kvctl(['lock', 'job', '--wait', '300ms', '--', 'true']);
  t.match(refused, { code: 6, stderr: /job is held.* ms\. The holder is nightly\\n\\x1b\[2J\n$/ });
  t.equal((await cluster.kvctl(['lock', 'job', '--wait', '0'])).code, 6);
  await held.release();
  t.equal((await cluster.kvctlProcess(['lock', 'job', '--wait', '0', '--', 'true'])).code, 0);
});

t.test('kvctl tells a terminal that it waits for a lock, and then that it holds it', async (t) => {
  const held = await bucketAt(0).lock('slow');
  const ctrlC = new AbortController();
  const { stdout, stderr } = await cluster.kvctl(['lock', 'slow'], {
    isAtTerminal: true,
    signal: ctrlC.signal,
    onErrorOutput: (line) => (line.startsWith('waiting') ? held.release() : ctrlC.abort()),
  });
  t.equal(stderr, 'waiting for the lock slow ...\nholding the lock slow; press Ctrl-C to release it\n');
  t.ok(Number(stdout) > held.fencing);
});

t.test('kvctl shows which lease holds a lock, and leads there from the likely guesses', async (t) => {
  const held = await bucketAt(0).lock('ls');
  t.match(await cluster.kvctl(['lock', 'ls', '--wait', '0']), {
    code: 6,
    stderr: /To list locks, run `kvctl lease ls`/,
  });
  t.match(await cluster.kvctl(['lease', 'revoke', 'ls']), { code: 2, stderr: /`kvctl lease ls` shows the names/ });
  t.match(await cluster.kvctl(['-b', 'default', 'lock', 'ls', '--wait', '0']), {
    stderr: /`kvctl lease ls -b default`/,
  });
  t.match(await cluster.kvctl(['-b', 'default', 'lease', 'revoke', 'ls']), { stderr: /`kvctl lease ls -b default`/ });
  const next = bucketAt(1).lock('ls', { holder: 'mailer' });
  const listing = await until('a holder and a waiter are listed', async () => {
    const text = await cluster.output('lease', 'ls');
    return /^\{ls\}.* waits +mailer$/m.test(text) && text;
  });
  const holder = `${hostname()} (pid ${process.pid})`;
  t.match(
    (await leasesOf('{ls}')).toSorted((a, b) => a.revision - b.revision),
    [{ holder }, { holder: 'mailer' }],
  );
  await cluster.output('lease', 'revoke', /^(\{ls\}\S+) .* holds /m.exec(listing)?.[1] ?? '');
  const second = await next;
  t.ok(second.fencing > held.fencing);
  await second.release();
});

t.test('a terminal shows the name that the holder gave, without its control characters', async (t) => {
  const ctrlC = new AbortController();
  const holding = cluster.kvctl(['lock', 'named', '--holder', 'nightly\u001b[2J job'], { signal: ctrlC.signal });
  const listing = await until('the holder is listed', async () => {
    const text = String((await cluster.kvctl(['lease', 'ls'], { isOutputAtTerminal: true })).stdout);
    return /\{named\}.* holds +nightly/.test(text) && text;
  });
  t.match(listing, /holds +nightly\\\w+\[2J job$/m);
  ctrlC.abort();
  await holding;
});

t.test('a bucket whose values are too small for the name of a holder still has locks', async (t) => {
  await cluster.output('bucket', 'create', 'tiny', '--max-value', '20');
  for (const store of [administrators, applications]) {
    const held = await store.bucket('tiny').semaphore('small', 2);
    t.match(JSON.parse(await cluster.output('lease', 'ls', '-b', 'tiny', '-o', 'json')).leases, [
      { lock: 'holds', holder: null },
    ]);
    await held.release();
  }
});

t.test('kvctl ends the command when the lock is lost, and passes signals on', async (t) => {
  const begin = (name: string, script: string) => {
    const child = spawn(process.execPath, [kvctlPath, ...cluster.targetArgs, 'lock', name, '--', 'sh', '-c', script]);
    const ended = new Promise<number | null>((resolve) => child.on('close', resolve));
    const begun = new Promise((resolve) => child.stdout.once('data', resolve));
    return { child, ended, begun };
  };
  // Each `sleep` keeps the output open, so `ended` waits for them too.
  const lost = begin('lost', '(sleep 3600 &); sh -c "echo begun; sleep 3600"; echo finished');
  await lost.begun;
  const { key } = await until('its lease is listed', async () => (await leasesOf('lost'))[0]);
  await cluster.output('lease', 'revoke', key);
  t.equal(await lost.ended, 4);
  const told = begin('told', 'trap "exit 9" TERM; echo begun; while :; do sleep 0.1; done');
  await told.begun;
  told.child.kill('SIGTERM');
  t.equal(await told.ended, 9);
});

/** The changes of a watch until it has shown the put of `lastKey`, which is in the shard of all others. */
async function changesOf(watch: AsyncIterable<WatchEvent<Buffer>>, lastKey: string): Promise<readonly string[]> {
  const changes: string[] = [];
  for await (const event of watch) {
    if (!('key' in event)) continue;
    if (event.key === lastKey) break;
    changes.push(`${event.type} ${event.key}`);
  }
  return changes;
}

for (const kind of ['sharded', 'ordered']) {
  t.test(`only a prefix that names a lock shows its keys: ${kind} bucket`, async (t) => {
    await cluster.output('bucket', 'create', kind, '--kind', kind, '--history', '3');
    await cluster.output('bucket', 'index', kind, 'holder', '$.lockHolder');
    const bucket = applications.bucket(kind);
    const live = bucket.watch();
    await live.next();
    const { since } = live;
    const liveChanges = changesOf(live, '{t}/end');
    // One of the user's keys lacks only the ID of a lock's key, and the other only the lease.
    const [leased, namesake, leader] = ['{t}/door/lock/front', '{t}/gate/lock/q0123456789abcdef', '{t}/primary/leader'];
    const lease = await bucket.lease('{t}/lease', { ttl: '10m' });
    await bucket.put(leased, '{}', { lease });
    await bucket.put(namesake, '{"lockHolder":"h"}');
    const options = { ttl: '10m', holder: 'h' } as const;
    const holds = [
      await bucket.lock('{t}/job', options),
      await bucket.semaphore('{t}/pool', 2, options),
      await bucket.elect('{t}/primary', 'me', options),
    ];

    const ownKeys = [leased, namesake, leader];
    for (const view of [bucket, administrators.bucket(kind)]) {
      t.same(await collect(view.keys()), ownKeys);
      t.same(await collect(view.keys({ prefix: '{t}/', snapshot: true })), ownKeys);
      t.same(await collect(view.keys({ reverse: true, limit: 2 })), [leader, namesake]);
      t.same([await view.count(), await view.count({ prefix: '{t}/job' })], [3, 0]);
      t.equal(await view.count({ prefix: '{t}/job/' }), 2);
      t.equal(await view.findCount({ holder: 'h' }), 1);
      t.equal(await view.findCount({ holder: 'h' }, { prefix: '{t}/job/' }), 1);
    }
    t.match(await cluster.output('-b', kind, 'lease', 'ls', '-o', 'json'), /"holder": ?"h"/);
    const listing = bucket.watch();
    for (const _ of ownKeys) t.match((await listing.next()).value, { key: /front$|gate|leader$/ });
    t.match((await listing.next()).value, { type: 'caughtUp' });
    await listing.return();

    for (const held of holds) await held.release();
    await until('the leader is gone', async () => (await bucket.get(leader)) === undefined);
    await bucket.delete(namesake);
    await bucket.put('{t}/end', '');
    const ownChanges = [...ownKeys.map((key) => `put ${key}`), `expire ${leader}`, `delete ${namesake}`];
    t.same(await liveChanges, ownChanges);
    const resumedChanges = await changesOf(bucket.watch({ since }), '{t}/end');
    t.same(
      resumedChanges.filter((change) => !ownChanges.includes(change)),
      [],
    );
    t.ok(resumedChanges.includes(`delete ${namesake}`));
    await lease.release();
  });
}
