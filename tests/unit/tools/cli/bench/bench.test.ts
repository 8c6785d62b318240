/** Goal: `kvctl bench` works from its arguments to its output. Method: a client that responds in virtual time. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from '#ava';
import { bucketId, type Clock, pause, RingraftError } from '../../../../../src/base/index.js';
import type { Key, WriteOptions } from '../../../../../src/protocol/calls/index.js';
import type { ManagerRequest } from '../../../../../src/protocol/wire/index.js';
import { aBucket, aClusterMap } from '../../../../support/builders/maps.js';
import { FakeClient, type FakeRunOptions, fakeServerEnv, kvctl } from '../../../../support/fakes/fake-client.js';
import { VirtualClock } from '../../../../support/virtual-clock.js';

/** Responds to each operation after a given delay. */
class SlowClient extends FakeClient {
  constructor(
    private readonly clock: Clock,
    private readonly latencyMs: number,
  ) {
    super();
    const merging = { kind: 'siblings', writeQuorum: 2, readQuorum: 2, isStrict: false } as const;
    const buckets = [aBucket(), aBucket({ id: bucketId(2), name: 'carts', mode: 'leaderless', merging })];
    this.onManage = () => ({ done: true, bucket: aBucket(), epoch: 2 });
    this.clusterMap = { map: aClusterMap([], [], { buckets }), leaders: [] };
  }

  override async get(bucket: string, key: Key, options: object = {}) {
    await pause(this.clock, this.latencyMs);
    return super.get(bucket, key, options);
  }

  override async put(bucket: string, key: Key, value: Key, options: WriteOptions = {}) {
    await pause(this.clock, this.latencyMs);
    return super.put(bucket, key, value, options);
  }
}

async function bench(
  argv: readonly string[],
  { latencyMs = 4, ...options }: FakeRunOptions & { latencyMs?: number } = {},
) {
  const clock = new VirtualClock();
  const client = new SlowClient(clock, latencyMs);
  const ran = await clock.until(kvctl(['bench', ...argv], { client, clock, ...options }), 3_600_000);
  return { ...ran, client };
}

const jsonOf = async (...argv: string[]) => JSON.parse((await bench([...argv, '-o', 'json'])).out.toString());

test('an open loop reports the rate, its latencies and each second of it', async (t) => {
  const found = await jsonOf('--rate', '200', '-S', '3', '--warmup', '1', '-B', '100', '-b', 'orders');
  t.like(found, {
    format: 'kvctl-bench-1',
    version: '9.9.9',
    date: '2023-11-14T22:13:24.000Z',
    isInterrupted: false,
    seconds: 3,
    ok: 600,
    failed: 0,
    unknown: 0,
    errors: {},
  });
  t.deepEqual(found.setting, {
    loop: 'open',
    operation: 'put',
    bucket: 'orders',
    rate: 200,
    maxInFlight: 8192,
    valueBytes: 100,
    keys: 100_000,
    seconds: 3,
    warmupSeconds: 1,
  });
  t.like(found.rate, { asked: 200, isKept: true, mostInFlight: 1, mostWaiting: 0, neverSent: 0 });
  t.deepEqual(
    found.intervals.map(({ second, perSecond }: { second: number; perSecond: number }) => [second, perSecond]),
    [
      [1, 200],
      [2, 200],
      [3, 200],
    ],
  );
  t.true(found.latencyMs.p50 > 3.9 && found.latencyMs.p999 < 5.1);
  t.is(found.minutes, undefined);
});

test('a rate that cannot be sustained is reported, with the queued and the unsent operations', async (t) => {
  const argv = ['--rate', '1000', '--max-in-flight', '1', '-S', '2', '--warmup', '0', '-t', '1s'];
  const found = await jsonOf(...argv);
  t.like(found.rate, { asked: 1000, achieved: 249.5, isKept: false, mostInFlight: 1, mostWaiting: 1500 });
  t.is(found.rate.neverSent, 1250, 'a second more was given to what waited');
  t.true(found.latencyMs.p99 > 2000);
  t.true(found.sentLatencyMs.p99 < 5);
  const text = (await bench(argv)).out.toString();
  t.regex(text, /^OP +RATE +VALUE +PER SECOND +FROM +P50 ms .* ERRORS\nput +1,000 +256 B +250 +due .*\n +sent /);
  t.regex(
    text,
    /\nthe rate was not kept: 250\/s of 1,000\/s \(24\.9 %\), at most 1 in flight and 1,500 waiting; 1,250 /,
  );
});

test('a closed loop has a fixed number of operations in flight, and no rate', async (t) => {
  const found = await jsonOf('-C', '10', '-S', '1', '--warmup', '0');
  t.is(found.perSecond, 2490, 'what is answered at the end is after it');
  t.like(found.setting, { loop: 'closed', concurrency: 10 });
  t.deepEqual([found.rate, found.sentLatencyMs, found.setting.rate], [undefined, undefined, undefined]);
  const text = (await bench(['-S', '1', '--warmup', '0'])).out.toString();
  t.regex(text, /^OP +IN FLIGHT +VALUE +PER SECOND +P50 ms +P99 ms +P99\.9 ms +MAX ms +ERRORS\nput +256 /);
});

test('the keys that are read exist, and the report says how they were read', async (t) => {
  const { client, out } = await bench(['--op', 'get', '-N', '50', '-S', '1', '-C', '2', '-o', 'json']);
  t.is(client.entries.size, 50);
  t.is(JSON.parse(out.toString()).setting.consistency, 'linearizable');
  const leaderless = await jsonOf('--op', 'get', '-N', '50', '-S', '1', '-C', '2', '-b', 'carts');
  t.is(leaderless.setting.consistency, 'quorum');
});

test('a run of two minutes compares its last minute with its first', async (t) => {
  const argv = ['--rate', '20', '-S', '2m', '--warmup', '0'];
  const found = await jsonOf(...argv);
  t.true(found.minutes.first.p999 > 3 && found.minutes.last.p999 > 3);
  t.regex(
    (await bench(argv)).out.toString(),
    /\nfirst minute p99\.9 4\.\d+ ms, last minute p99\.9 4\.\d+ ms \(.+ %\)\n/,
  );
});

test('errors are counted by kind, and fail the run only if no operation succeeds', async (t) => {
  const client = new FakeClient();
  client.failure = new RingraftError('TIMEOUT', 'no answer', { happened: 'unknown' });
  const clock = new VirtualClock();
  const argv = ['bench', '--rate', '100', '-S', '1', '--warmup', '0', '-o', 'json', '-b', 'default'];
  const { code, out } = await clock.until(kvctl(argv, { client, clock }));
  t.is(code, 1);
  t.like(JSON.parse(out.toString()), { ok: 0, failed: 0, unknown: 100, errors: { TIMEOUT: 100 } });
  clock.after(500, () => {
    client.failure = undefined;
  });
  const recovered = await clock.until(kvctl(argv, { client, clock }));
  t.deepEqual([recovered.code, Object.keys(JSON.parse(recovered.out.toString()).errors)], [0, ['TIMEOUT']]);
});

test('without -b the keys go to a temporary bucket, which is removed also after Ctrl-C or a failure', async (t) => {
  for (const [ending, exitCode] of [
    ['time', 0],
    ['Ctrl-C', 130],
    ['failure', 5],
  ] as const) {
    const clock = new VirtualClock();
    const client = new SlowClient(clock, 4);
    const interrupt = new AbortController();
    if (ending === 'Ctrl-C') clock.after(500, () => interrupt.abort());
    if (ending === 'failure') client.putMany = () => Promise.reject(new RingraftError('NO_LEADER', 'no leader'));
    const argv = ['bench', '--op', 'mixed', '-N', '10', '--rate', '20', '-S', '1', '--warmup', '0'];
    const env = { ...fakeServerEnv, KVCTL_BUCKET: 'carts' };
    t.is((await clock.until(kvctl(argv, { client, clock, env, signal: interrupt.signal }))).code, exitCode);
    const [creation, ...load] = client.calls;
    const { op, name } = (creation?.options ?? {}) as ManagerRequest & { name: string };
    t.regex(`${op} ${name}`, /^createBucket bench-\d+$/);
    t.like(load.pop()?.options, { op: 'removeBucket', name }, ending);
    t.deepEqual([...new Set(load.map(({ bucket }) => bucket))], ending === 'failure' ? [] : [name]);
  }
});

test('Ctrl-C ends it early with the report of what was done, and exit code 130', async (t) => {
  const clock = new VirtualClock();
  const interrupt = new AbortController();
  clock.after(4500, () => interrupt.abort());
  const client = new SlowClient(clock, 4);
  const argv = ['bench', '--rate', '100', '-S', '1h', '--warmup', '2'];
  const { code, out } = await clock.until(kvctl(argv, { client, clock, signal: interrupt.signal }));
  t.is(code, 130);
  t.regex(out.toString(), /put +100 .*\n(.*\n)+interrupted after measuring for 2\.5 s\n/);
  const json = await bench([...argv.slice(1), '-o', 'json', '-b', 'default'], { signal: interrupt.signal });
  t.like(JSON.parse(json.out.toString()), { isInterrupted: true, ok: 0, seconds: 0 });
});

test('a comparison with an earlier run shows the change of each metric, and warns of each setting that differs', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'bench test '));
  t.teardown(() => rmSync(directory, { recursive: true }));
  const path = join(directory, 'before.json');
  const argv = ['--rate', '100', '-S', '1', '--warmup', '0'];
  writeFileSync(path, (await bench([...argv, '-o', 'json'], { latencyMs: 10 })).out);
  const same = await bench([...argv, '--compare-to', path]);
  t.is(same.code, 0);
  t.is(same.err, '');
  t.regex(
    same.out.toString(),
    /\ncompared with the run of 2023-11-14T22:13:21\.\d+Z \(version 9\.9\.9\):\nMETRIC .*\n/,
  );
  t.regex(same.out.toString(), /\np50 ms +10\.\d+ +4\.\d+ +-6\d\.\d %\n/);
  const other = await bench([...argv, '-B', '1024', '--compare-to', path, '-o', 'json']);
  t.is(other.err, 'warning: the runs are not comparable: valueBytes was 256, now 1024\n');
  const { change } = JSON.parse(other.out.toString());
  t.deepEqual(change.differences, [{ setting: 'valueBytes', earlier: 256, now: 1024 }]);
  t.true(change.figures.p50.percent < -50);
});

test('an unusable baseline gives exit code 2 before anything is sent', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'bench test '));
  t.teardown(() => rmSync(directory, { recursive: true }));
  const path = join(directory, 'other.json');
  writeFileSync(path, '{"operation":"put"}');
  for (const [file, reason] of [
    [path, /kvctl: BAD_REQUEST: .*other\.json .*: format: /],
    [join(directory, 'missing.json'), /kvctl: BAD_REQUEST: cannot read .*missing\.json: /],
  ] as const) {
    const { code, err, client, requests } = await bench(['--compare-to', file]);
    t.is(code, 2);
    t.regex(err, reason);
    t.deepEqual([client.calls.length, requests.length], [0, 0]);
  }
});

test('incompatible options are refused', async (t) => {
  for (const argv of [
    ['--rate', '0'],
    ['--rate', '80%'],
    ['--rate', '-5'],
    ['--rate', '5', '-C', '3'],
    ['--max-in-flight', '3'],
    ['--rate', '5', '--max-in-flight', '0'],
  ]) {
    const { code, err, requests } = await bench(argv);
    t.is(code, 2, `${argv}: ${err}`);
    t.is(requests.length, 0);
  }
});

test('the live view is drawn on a terminal, but not with -o json or into a file', async (t) => {
  const argv = ['--rate', '100', '-S', '3', '--warmup', '0'];
  const live = await bench(argv, { errIsTTY: true });
  t.regex(live.err, /put, 100\/s {2}█+░+ {2}2 of 3 s/);
  t.regex(live.err, /last second/);
  t.true(live.err.endsWith('\x1b[J'), 'wiped away');
  t.is((await bench([...argv, '-o', 'json'], { errIsTTY: true })).err, '');
  t.is((await bench(argv)).err, '');
});
