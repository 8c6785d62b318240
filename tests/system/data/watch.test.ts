/**
 * Goal: a watcher, or a local copy of a bucket, receives all changes, also when the nodes that hold its requests die.
 * Method: a real cluster. The heartbeats on the inboxes show the test which node holds the request, and that node is
 * killed.
 */
import { spawn } from 'node:child_process';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import t from '#tap';
import { isRingraftError } from '../../../src/base/index.js';
import { connect, text, type WatchEvent } from '../../../src/client/sdk/index.js';
import { connectNats } from '../../../src/protocol/transport/index.js';
import { kvctlPath, TestCluster } from '../../support/cluster.js';
import { until } from '../../support/until.js';

const cluster = await TestCluster.start({ inProcess: true, shards: 4 });
const store = await connect({ servers: cluster.nats.url, timeout: '60s' });
const spy = await connectNats({ servers: [cluster.nats.url], name: 'spy' }, ['client']);
t.teardown(async () => {
  await store.close();
  await spy.close();
  await cluster.stop();
});

/** The nodes that sent a heartbeat since the last check. */
const received = new Set<string>();
spy.subscribe('client', '_INBOX.>', ({ payload }) => {
  const [, node] = /^\{"node":"(\w+)","waiting":\d+[,}]/.exec(payload.subarray(0, 100).toString()) ?? [];
  if (node !== undefined) received.add(node);
});

async function holders(): Promise<readonly string[]> {
  received.clear();
  await sleep(1100);
  await until('a beat', () => received.size > 0);
  return [...received];
}

t.test('a watch delivers the current state, then each change of its keys', async (t) => {
  const bucket = store.bucket('default', { codec: text });
  await bucket.putMany([
    ['s/1', 'a'],
    ['s/2', 'b'],
    ['t', 'c'],
  ]);
  const events: WatchEvent<string>[] = [];
  const control = new AbortController();
  const over = (async () => {
    for await (const event of bucket.watch({ prefix: 's/', signal: control.signal })) events.push(event);
  })();
  await until('three events', () => events.length === 3);
  t.same(events.map(({ type }) => type).sort(), ['caughtUp', 'put', 'put']);
  t.equal(events.at(-1)?.type, 'caughtUp');
  events.length = 0;
  const { revision } = await bucket.put('s/1', 'd');
  await bucket.put('t', 'e');
  await bucket.delete('s/2');
  await until('two more events', () => events.length >= 2);
  t.match(
    events.find(({ type }) => type === 'put'),
    { key: 's/1', value: 'd', revision },
  );
  t.same(events.map(({ type }) => type).sort(), ['delete', 'put']);
  events.length = 0;
  // Only the newest change of a key is delivered, so the expiry may replace this put.
  await bucket.put('s/1', 'brief', { ttl: 100 });
  await until('s/1 expires', () => events.some(({ type }) => type === 'expire'));
  t.match(events.map((event) => `${event.type} ${'key' in event && event.key}`).join(), /^(put s\/1,)?expire s\/1$/);
  control.abort();
  await over;

  const one = bucket.watch({ key: 's/9' });
  t.same((await one.next()).value, { type: 'caughtUp' });
  const next = one.next();
  await bucket.putMany([
    ['s/99', 'no'],
    ['s/9', 'yes'],
  ]);
  t.match((await next).value, { type: 'put', key: 's/9', value: 'yes' });
  await one.return();
});

t.test('a watch that is resumed after each undecodable value names each once, and misses no change', async (t) => {
  const bytes = store.bucket('default');
  const bucket = store.bucket('default', { codec: text });
  const valueAt = (at: number) => (at % 3 === 1 ? Buffer.of(0xff) : 'good');
  let since: string | undefined;
  // The first round is the listing, the second one a page of changes.
  for (const round of ['u/a', 'u/b']) {
    await bytes.putMany(Array.from({ length: 6 }, (_, at) => [`${round}${at}`, valueAt(at)] as const));
    const [received, reported] = [new Set<string>(), [] as unknown[]];
    while (received.size < 4 || reported.length < 2) {
      const watch = bucket.watch({ prefix: 'u/', since });
      try {
        for await (const event of watch) {
          if (event.type === 'put' && event.key.startsWith(round)) received.add(event.key);
          if (received.size === 4 && reported.length >= 2) break;
        }
      } catch (error) {
        if (!isRingraftError(error, 'BAD_REQUEST') || reported.push(error.fields.key) > 2) throw error;
      }
      ({ since } = watch);
    }
    t.same(reported.sort(), [`${round}1`, `${round}4`]);
    t.same(
      [...received].sort(),
      [0, 2, 3, 5].map((at) => `${round}${at}`),
    );
  }
});

t.test('a local copy equals the bucket, and its reads are linearizable after fresh()', async (t) => {
  const bucket = store.bucket('other', { codec: text });
  await bucket.putMany(Array.from({ length: 500 }, (_, at) => [`k${at}`, `${at}`] as const));
  const changes: string[] = [];
  const replica = bucket.replica({ onChange: ({ type, key }) => changes.push(`${type} ${key}`) });
  await replica.ready;
  t.equal(replica.size, 500);
  t.equal(changes.length, 500);
  t.ok(replica.isCurrent);
  const began = performance.now();
  for (let round = 0; round < 100; round++) {
    await bucket.put('k7', `round ${round}`);
    await replica.fresh();
    t.equal(replica.get('k7')?.value, `round ${round}`);
  }
  t.comment(`100 writes, each read from the copy: ${Math.round(performance.now() - began)} ms`);
  const idleMs = performance.now();
  for (let round = 0; round < 100; round++) await replica.fresh();
  t.comment(`100 times fresh() without a change: ${Math.round(performance.now() - idleMs)} ms`);
  await bucket.delete('k7');
  await replica.fresh();
  t.notOk(replica.has('k7'));
  await replica.close();
  t.throws(() => replica.size, { code: 'CLOSED' });
});

t.test('when the node with the request is killed, the next change arrives long before the timeout', async (t) => {
  // The time that the watcher may take is measured against the default timeouts.
  const usual = await connect({ servers: cluster.nats.url });
  const bucket = usual.bucket('default', { codec: text });
  const values: string[] = [];
  const control = new AbortController();
  const over = (async () => {
    for await (const event of bucket.watch({ key: 'pulse', signal: control.signal })) {
      if (event.type === 'put') values.push(event.value);
    }
  })();
  const replica = bucket.replica({ prefix: 'pulse' });
  t.teardown(async () => {
    control.abort();
    await over;
    await replica.close();
    await usual.close();
  });
  await replica.ready;
  for (let round = 1; round <= 4; round++) {
    await bucket.put('pulse', `before ${round}`, { timeout: '30s' });
    await until('a change while all nodes live', () => values.at(-1) === `before ${round}`);
    const victims = await holders();
    const victim = victims[round % victims.length] as string;
    const killed = performance.now();
    await cluster.signal(victim, 'SIGKILL');
    await bucket.put('pulse', `after ${round}`, { timeout: '30s' });
    const written = performance.now();
    await until('the change after a death', () => values.at(-1) === `after ${round}`);
    const receivedMs = performance.now();
    await until('the change in the copy', () => replica.get('pulse')?.value === `after ${round}`);
    t.comment(
      `${victim} of ${victims.join()}: written after ${Math.round(written - killed)} ms, heard ${Math.round(receivedMs - written)} ms later`,
    );
    t.equal(values.at(-1), `after ${round}`);
    t.ok(receivedMs - written < 15_000, 'the watcher did not wait for its request to time out');
    cluster.startNode(victim);
    // The other two nodes lead every shard already, and the next round kills one of them.
    await cluster.untilLogged(victim, '"serving"');
    await cluster.untilLed();
  }
  t.same(values, [...new Set(values)], 'nothing came twice, and nothing in another order');
});

t.test('a bucket that is removed ends its watches', async (t) => {
  await store.admin.createBucket('passing');
  const bucket = store.bucket('passing', { codec: text });
  const replica = bucket.replica();
  await replica.ready;
  const watch = bucket.watch();
  t.same((await watch.next()).value, { type: 'caughtUp' });
  const next = watch.next().then(
    () => undefined,
    (error: unknown) => error,
  );
  await store.admin.removeBucket('passing');
  t.ok(isRingraftError(await next, 'NOT_FOUND'));
  await until('the copy knows', () => !replica.isCurrent);
  t.throws(() => replica.get('a'), { code: 'NOT_FOUND' });
});

t.test('kvctl watch resumes where it was stopped, and misses nothing', async (t) => {
  const bucket = store.bucket('other', { codec: text });
  const file = join(cluster.directory, 'seen');
  const watch = async (isEnough: (output: string) => boolean, ...argv: string[]) => {
    const target = [...cluster.targetArgs, '-b', 'other'];
    const child = spawn(process.execPath, [kvctlPath, 'watch', 'job/', ...target, '--since-file', file, ...argv]);
    let output = '';
    let said = '';
    child.stdout.on('data', (bytes: Buffer) => {
      output += bytes.toString();
    });
    child.stderr.on('data', (bytes: Buffer) => {
      said += bytes.toString();
    });
    const code = new Promise<number | null>((resolve) => child.on('close', resolve));
    await until('kvctl has told enough, or has ended', () => isEnough(output) || child.exitCode !== null);
    // The token is written after the change was printed.
    await sleep(500);
    child.kill('SIGINT');
    return { code: await code, output, said };
  };
  await bucket.put('job/1', 'one');
  const first = await watch((output) => output.includes('caughtUp'), '-o', 'json');
  t.equal(first.code, 130);
  t.match(JSON.parse(first.output.split('\n')[0] as string), { op: 'put', key: 'job/1', value: 'one' });
  await bucket.put('job/2', 'two');
  await bucket.delete('job/1');
  const failing = await watch(() => false, '--exec', 'exit 9');
  t.equal(failing.code, 9);
  const script = 'echo "$KV_OP $KV_KEY $(cat)"';
  const second = await watch((output) => output.split('\n').length > 2, '--exec', script);
  t.same(second.output.split('\n').slice(0, -1).sort(), ['del job/1 ', 'put job/2 two']);
  const last = await watch(() => true, '-o', 'json');
  t.notMatch(last.output, /put|del/);
  const other = await cluster.kvctl(['watch', 'p/', '-b', 'other', '--since-file', file]);
  t.equal(other.code, 2);
  t.match(other.stderr, /token belongs to a watch of other keys/);
  t.equal((await cluster.kvctl(['watch', '-b', 'nowhere'])).code, 3);
});

t.test('a leaderless bucket is watched and copied with all siblings', async (t) => {
  await store.admin.createBucket('carts', { kind: 'leaderless', merge: 'siblings' });
  const carts = store.bucket('carts', { codec: text });
  await carts.put('ann', 'milk');
  const { context } = (await carts.get('ann')) ?? {};
  const events: WatchEvent<string>[] = [];
  const control = new AbortController();
  const over = (async () => {
    for await (const event of carts.watch({ signal: control.signal })) events.push(event);
  })();
  const copy = carts.replica();
  await copy.ready;
  await until('what there is', () => events.length === 2);
  // Neither write has seen the other.
  await carts.put('ann', 'tea', { context });
  await carts.put('ann', 'rice', { context });
  const last = () => events.findLast((event) => 'key' in event && event.key === 'ann');
  await until('both values', () => (last() as { siblings?: unknown[] }).siblings?.length === 2);
  const { siblings } = last() as { readonly siblings: readonly string[] };
  t.same(siblings.toSorted(), ['rice', 'tea']);
  await until('both values in the copy', () => copy.get('ann')?.siblings?.length === 2);
  await carts.delete('ann');
  await until('the deletion', () => last()?.type === 'delete' && copy.size === 0);
  await t.rejects(copy.fresh(), { code: 'BAD_REQUEST' });
  control.abort();
  await over;
  await copy.close();
});
