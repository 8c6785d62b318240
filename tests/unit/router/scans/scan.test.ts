/**
 * Goal: a scan returns exactly the live keys of its range, in order, despite paging, leader changes and losses.
 * Method: it is compared with a sorted array; fast-check chooses keys, options and page sizes.
 */
import test from '#ava';
import { isRingraftError, type NodeId } from '../../../../src/base/index.js';
import { onPassed, type ScanItem, type ScanOptions } from '../../../../src/protocol/calls/index.js';
import { ringHash } from '../../../../src/protocol/ring/index.js';
import { type ClientFixture, rejectionOf, startFixture } from '../../../support/fakes/client-fixture.js';
import { fc } from '../../../support/fast-check.js';

async function collect(items: AsyncIterable<ScanItem>): Promise<ScanItem[]> {
  const found: ScanItem[] = [];
  for await (const item of items) found.push(item);
  return found;
}

const keysOf = async ({ clock, client }: ClientFixture, options: ScanOptions = {}): Promise<string[]> =>
  (await clock.until(collect(client.scan('default', options)))).map(({ key }) => key.toString('latin1'));

async function filled(count: number, options: Parameters<typeof startFixture>[0] = {}): Promise<ClientFixture> {
  const fixture = await startFixture({ shards: 8, ...options });
  const pairs = Array.from({ length: count }, (_, at) => [`k${String(at).padStart(5, '0')}`, `v${at}`] as const);
  await fixture.clock.until(fixture.client.putMany('default', pairs));
  return fixture;
}

const names = (from: number, to: number): string[] =>
  Array.from({ length: to - from }, (_, at) => `k${String(from + at).padStart(5, '0')}`);

test('a scan matches a sorted model, for any range, limit, direction and page size', async (t) => {
  const few = (minLength: number) =>
    fc.uint8Array({ minLength, maxLength: 3 }).map((array) => Buffer.from(array.map((byte) => byte % 4)));
  // Keys with the same hash tag are in one shard.
  const tagged = fc.tuple(fc.constantFrom('{\x01}', '{\x02}', '{}', '{', '\x01{\x01}'), few(0));
  const bytes = fc.oneof(
    few(1),
    tagged.map(([tag, rest]) => Buffer.concat([Buffer.from(tag), rest])),
  );
  const bound = fc.option(bytes, { nil: undefined });
  const parameters = fc.record({
    keys: fc.uniqueArray(bytes, { maxLength: 60, selector: (key) => key.toString('latin1') }),
    gte: bound,
    lt: bound,
    prefix: bound,
    reverse: fc.boolean(),
    limit: fc.option(fc.nat({ max: 20 }), { nil: undefined }),
    pagePairs: fc.integer({ min: 1, max: 10 }),
    pageEntries: fc.integer({ min: 1, max: 20 }),
  });
  await fc.assert(
    fc.property(parameters, async ({ keys, gte, lt, prefix, reverse, limit, pagePairs, pageEntries }) => {
      const fixture = await startFixture({ shards: 5 });
      fixture.cluster.scanPagePairs = pagePairs;
      fixture.cluster.scanPageEntries = pageEntries;
      await fixture.clock.until(
        fixture.client.putMany(
          'default',
          keys.map((key) => [key, key] as const),
        ),
      );
      const expected = keys
        .filter((key) => gte === undefined || Buffer.compare(key, gte) >= 0)
        .filter((key) => lt === undefined || Buffer.compare(key, lt) < 0)
        .filter((key) => prefix === undefined || key.subarray(0, prefix.length).equals(prefix))
        .sort((a, b) => (reverse ? Buffer.compare(b, a) : Buffer.compare(a, b)))
        .slice(0, limit)
        .map((key) => key.toString('latin1'));
      const options: ScanOptions = {
        reverse,
        ...(gte === undefined ? {} : { gte }),
        ...(lt === undefined ? {} : { lt }),
        ...(prefix === undefined ? {} : { prefix }),
        ...(limit === undefined ? {} : { limit }),
      };
      const found = await keysOf(fixture, options);
      await fixture.client.close();
      return JSON.stringify(found) === JSON.stringify(expected);
    }),
    { numRuns: 60 },
  );
  t.pass();
});

for (const nodes of [3, 4]) {
  test(`one of ${nodes} nodes that have replicas of all shards is asked for all of them, another one each time`, async (t) => {
    const fixture = await filled(300, { nodes });
    const { bus, cluster } = fixture;
    cluster.servesReplicas = true;
    const asked: string[] = [];
    bus.filter = ({ subject }) => {
      if (subject.includes('.scan.')) asked.push(subject.slice(-2));
      return true;
    };
    for (let scan = 0; scan <= nodes; scan++) t.deepEqual(await keysOf(fixture), names(0, 300));
    t.deepEqual(asked, [...asked.slice(0, nodes), asked[0] as string]);
    t.deepEqual([...asked.slice(0, nodes)].sort(), [...cluster.nodes]);
  });
}

test('shards that a node does not vouch for are read from their leaders, with one request each per page', async (t) => {
  const fixture = await filled(300);
  t.deepEqual(await keysOf(fixture), names(0, 300));
  t.is(fixture.cluster.scanRequests, 3);
});

test('keysOnly omits the values', async (t) => {
  const { clock, client } = await filled(3);
  const items = await clock.until(collect(client.scan('default', { keysOnly: true })));
  t.true(items.every(({ value, revision }) => value.length === 0 && revision > 0));
});

test('a scan continues at the new leader when leadership moves between pages', async (t) => {
  const fixture = await filled(200);
  const { clock, cluster, client } = fixture;
  cluster.scanPagePairs = 10;
  const iterator = client.scan('default')[Symbol.asyncIterator]();
  const found: string[] = [];
  for (let at = 0; ; at++) {
    const next = await clock.until(iterator.next());
    if (next.done) break;
    found.push(next.value.key.toString());
    if (at % 20 === 5) {
      const moved = (at * 7) % cluster.leaders.length;
      cluster.leaders[moved] = cluster.nodes[(at + moved) % 3] as NodeId;
    }
  }
  t.deepEqual(found, names(0, 200));
});

test('a scan continues on the new leaders when a node dies', async (t) => {
  const fixture = await filled(200);
  const { clock, cluster, client } = fixture;
  cluster.scanPagePairs = 10;
  const iterator = client.scan('default', { reverse: true })[Symbol.asyncIterator]();
  const found: string[] = [];
  for (let at = 0; ; at++) {
    const next = await clock.until(iterator.next());
    if (next.done) break;
    found.push(next.value.key.toString());
    if (at === 50) {
      cluster.stop('n1' as NodeId);
      for (const [shard, leader] of cluster.leaders.entries()) {
        if (leader === 'n1') cluster.leaders[shard] = cluster.nodes[1 + (shard % 2)] as NodeId;
      }
    }
  }
  t.deepEqual(found, names(0, 200).reverse());
});

test('lost pages are requested again', async (t) => {
  const fixture = await filled(100, { timeoutMs: 20_000 });
  let losses = 3;
  fixture.bus.filter = ({ subject }) => !(subject.includes('.scan.') && losses-- > 0);
  t.deepEqual(await keysOf(fixture), names(0, 100));
});

test('a scan over a shard without a leader fails with NO_LEADER at its timeout', async (t) => {
  const { clock, cluster, client } = await filled(10, { timeoutMs: 800 });
  cluster.leaders[3] = null;
  const error = await rejectionOf(clock, collect(client.scan('default')));
  t.true(isRingraftError(error, 'NO_LEADER'));
  t.regex((error as Error).message, /shard 4/);
});

test('a prefix with a complete hash tag is scanned on its shard alone, whatever happens to the others', async (t) => {
  const fixture = await startFixture({ shards: 8, timeoutMs: 800 });
  const { clock, client, cluster, bus } = fixture;
  const keys = ['line/{a}/1', 'line/{a}/2', 'line/{a}/3', 'line/{b}/1'];
  await clock.until(
    client.putMany(
      'default',
      keys.map((key) => [key, key] as const),
    ),
  );
  const own = cluster.shardAt(Buffer.from('line/{a}/'));
  for (const shard of cluster.leaders.keys()) if (shard !== own) cluster.leaders[shard] = null;
  let asked = 0;
  bus.filter = ({ subject }) => {
    if (subject.includes('.scan.')) asked++;
    return true;
  };
  t.deepEqual(await keysOf(fixture, { prefix: Buffer.from('line/{a}/') }), keys.slice(0, 3));
  t.deepEqual(await keysOf(fixture, { gte: Buffer.from('line/{a}/2'), lt: Buffer.from('line/{a}/3') }), ['line/{a}/2']);
  t.is(asked, 2);
  // This range extends over keys with other tags.
  const error = await rejectionOf(
    clock,
    collect(client.scan('default', { gte: Buffer.from('line/{a}/2'), lt: Buffer.from('line/{b}/2') })),
  );
  t.true(isRingraftError(error, 'NO_LEADER'));
});

test('an abandoned scan leaks nothing', async (t) => {
  const { clock, cluster, client } = await filled(100);
  cluster.scanPagePairs = 5;
  const iterator = client.scan('default')[Symbol.asyncIterator]();
  await clock.until(iterator.next());
  await iterator.return?.(undefined);
  await clock.advance(10_000);
  t.is(clock.pendingTimers, 0);
});

test('closing the client during a scan rejects it with CLOSED', async (t) => {
  const { clock, bus, client } = await filled(10);
  bus.filter = ({ subject }) => !subject.includes('.scan.');
  const scan = rejectionOf(clock, collect(client.scan('default')));
  await clock.advance(5);
  await client.close();
  t.true(isRingraftError(await scan, 'CLOSED'));
});

/** Drops page requests, and the responses to those in flight, for the next `forMs`. */
function silence({ bus, clock }: ClientFixture, forMs: number): void {
  const endMs = clock.nowMs() + forMs;
  bus.filter = ({ subject }) => clock.nowMs() >= endMs || !/\.scan\.|\.r\d+$/.test(subject);
}

test('a scan resumes after an outage from the end of its last page', async (t) => {
  const fixture = await filled(300, { timeoutMs: 1000 });
  const { clock, cluster, client } = fixture;
  cluster.scanPagePairs = 10;
  for (const reverse of [false, true]) {
    const found: string[] = [];
    const scan = client.scan('default', { reverse, stallTimeoutMs: 30_000 })[Symbol.asyncIterator]();
    for (let next = await clock.until(scan.next()); !next.done; next = await clock.until(scan.next())) {
      found.push(next.value.key.toString());
      if (found.length % 100 === 50) silence(fixture, 20_000);
    }
    t.deepEqual(found, reverse ? names(0, 300).reverse() : names(0, 300));
  }
});

test('a scan times out after a silence as long as its timeout, and not before a page could arrive', async (t) => {
  const fixture = await filled(300, { timeoutMs: 1000 });
  const { clock, cluster, client } = fixture;
  cluster.scanPagePairs = 10;
  silence(fixture, 60_000);
  const startedMs = clock.nowMs();
  t.true(
    isRingraftError(await rejectionOf(clock, collect(client.scan('default', { stallTimeoutMs: 30_000 }))), 'TIMEOUT'),
  );
  t.true(clock.nowMs() - startedMs < 1100);
  fixture.bus.filter = () => true;
  const scan = client.scan('default', { stallTimeoutMs: 5000 })[Symbol.asyncIterator]();
  await clock.until(scan.next());
  silence(fixture, 60_000);
  const silentMs = clock.nowMs();
  const readOn = async (): Promise<void> => {
    while (!(await scan.next()).done);
  };
  t.true(isRingraftError(await rejectionOf(clock, readOn()), 'TIMEOUT'));
  t.true(clock.nowMs() - silentMs >= 5000);
  t.true(clock.nowMs() - silentMs < 11_000);
});

test('a silence while a slow reader needs no page does not count towards the timeout', async (t) => {
  const fixture = await filled(300, { timeoutMs: 1000 });
  const { clock, cluster, client } = fixture;
  cluster.scanPagePairs = 10;
  const found: string[] = [];
  for await (const { key } of slowly(fixture, client.scan('default'))) found.push(key.toString());
  t.deepEqual(found, names(0, 300));
  t.true(clock.nowMs() > 10_000);
});

async function* slowly(fixture: ClientFixture, items: AsyncIterable<ScanItem>): AsyncGenerator<ScanItem> {
  const { clock } = fixture;
  const scan = items[Symbol.asyncIterator]();
  for (let at = 0; ; at++) {
    const next = await clock.until(scan.next());
    if (next.done) return;
    yield next.value;
    if (at % 50 !== 25) continue;
    silence(fixture, 5000);
    await clock.advance(6000);
  }
}

test('a pause of the client process does not count as silence of a node', async (t) => {
  const fixture = await filled(300, { timeoutMs: 5000 });
  const { clock, bus, cluster, client } = fixture;
  cluster.scanPagePairs = 10;
  let requests = 0;
  bus.filter = ({ subject }) => {
    if (!subject.includes('.scan.') || ++requests % 10 !== 5) return true;
    // The process pauses for a minute and a message is lost, so the timer fires first.
    clock.skip(60_000);
    return false;
  };
  const found = await clock.until(collect(client.scan('default')), 3_600_000);
  t.deepEqual(
    found.map(({ key }) => key.toString()),
    names(0, 300),
  );
});

test('items have their expiry time, with and without the option withExpiry', async (t) => {
  const { client, clock } = await startFixture();
  await clock.until(client.put('default', 'for ever', '1'));
  await clock.until(client.put('default', 'an hour', '2', { ttlMs: 3_600_000 }));
  const expiries = async (options: ScanOptions) =>
    (await clock.until(collect(client.scan('default', options)))).map(({ expiresAtMs }) => expiresAtMs);
  const told = await expiries({});
  t.is(told.length, 2);
  t.true((told[0] ?? 0) > 3_600_000);
  t.is(told[1], undefined);
  t.deepEqual(await expiries({ withExpiry: true }), told);
});

test('a scan of given replicas returns the keys of those shards, and contacts no other node', async (t) => {
  const { clock, bus, client } = await filled(200);
  const { map, leaders } = await clock.until(client.map());
  const ranges = map.shards.filter((_, at) => leaders[at] === 'n2').slice(1);
  t.not(ranges.length, 0);
  const asked = new Set<string>();
  bus.subscribe('client', '_kv.test.scan.*', ({ subject }) => void asked.add(subject));
  const items = await clock.until(collect(client.scanReplicas('default', 'n2', ranges)));
  const matches = (position: number) =>
    ranges.some(({ arcStart, arcEnd }) => position >= arcStart && position < arcEnd);
  t.deepEqual(
    items.map(({ key }) => key.toString()),
    names(0, 200).filter((name) => matches(ringHash(Buffer.from(name)))),
  );
  t.true(isRingraftError(await rejectionOf(clock, collect(client.scanReplicas('default', 'gone', ranges)))));
  t.deepEqual([...asked], ['_kv.test.scan.n2', '_kv.test.scan.gone']);
});

for (const reverse of [false, true]) {
  test(`no position is passed before all items up to it were returned, ${reverse ? 'backwards' : 'forwards'}`, async (t) => {
    const fixture = await filled(60);
    const { cluster, client, clock } = fixture;
    cluster.scanPageEntries = 4;
    const told: string[] = [];
    const given: string[] = [];
    const read = async (): Promise<void> => {
      const options = { reverse, [onPassed]: (place: Buffer) => told.push(place.toString()) };
      for await (const { key } of client.scan('default', options)) {
        t.false(told.includes(key.toString()), key.toString());
        told.push(key.toString());
        given.push(key.toString());
      }
    };
    await clock.until(read());
    const inOrder = (keys: string[]): string[] => (reverse ? [...keys].sort().reverse() : [...keys].sort());
    t.deepEqual(given, inOrder(names(0, 60)));
    t.deepEqual(told, inOrder(told));
    t.true(told.length > given.length);
  });
}
