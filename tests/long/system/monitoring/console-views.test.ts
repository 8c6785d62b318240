/**
 * Goal: the console counts every kind of request and error once, counts a drain down, is readable, and marks what it cannot
 * keep current as stale, with the true cause.
 * Method: three nodes and one that joins, and a real Chromium. Skipped without Chromium on the PATH or at CHROME_BIN.
 */
import { connect } from 'nats';
import type { Page } from 'playwright-core';
import t, { type Test } from '#tap';
import { connectRequests } from '../../../../src/client/api/index.js';
import type { KeyClient } from '../../../../src/client/core/index.js';
import { connectNats } from '../../../../src/protocol/transport/index.js';
import { readyCluster, type TestCluster } from '../../../support/cluster.js';
import { SiteLink } from '../../../support/nats/site-link.js';
import { type KvctlServer, startKvctlServer } from '../../../support/real-cluster/kvctl-server.js';
import { until } from '../../../support/until.js';
import { executablePath, launchBrowser } from './console-browser.js';

const hangGuardMs = 1_200_000;
const hangTimeoutMs = 120_000;

type Fixture = { readonly cluster: TestCluster; readonly open: (hash: string) => Promise<Page> };
type Series = 'scans' | 'other' | 'failed requests';
type Request = readonly [name: string, series: readonly Series[], send: () => Promise<unknown>];

const counterOf = { scans: 'rangeReads', other: 'apiOtherRequests', 'failed requests': 'apiFailures' } as const;
const allSeries = Object.keys(counterOf) as Series[];

const legendOf = (page: Page, series: string, value: RegExp) =>
  page.locator('.legend span', { hasText: series }).first().locator('b', { hasText: value });

const requestsOf = (login: string, client: Pick<KeyClient, 'scan' | 'count' | 'find' | 'get' | 'put' | 'incr'>) =>
  [
    [`${login}: scan`, ['scans'], () => Array.fromAsync(client.scan('default'))],
    [`${login}: count`, ['scans'], () => client.count('default')],
    [`${login}: find`, ['scans'], () => Array.fromAsync(client.find('default', { age: 30 }))],
    [`${login}: get of a missing bucket`, ['failed requests'], () => client.get('none', 'k')],
    [`${login}: count of a missing bucket`, ['scans', 'failed requests'], () => client.count('none')],
    [`${login}: incr of text`, ['failed requests'], () => client.incr('default', 'anna')],
    [`${login}: value over the bucket's limit`, ['failed requests'], () => client.put('small', 'k', 'x'.repeat(2000))],
  ] satisfies Request[];

async function testCharts(t: Test, { cluster, open }: Fixture): Promise<void> {
  const admin = await cluster.client();
  const nats = await connect({ servers: cluster.nats.url });
  t.teardown(() => nats.close());
  const bus = await connectNats({ servers: [cluster.nats.url], name: 'application' }, ['client']);
  // The client resends a request that a slow node has not answered, and the nodes count each copy.
  const sentSubjects: string[] = [];
  const publish = bus.publish.bind(bus);
  bus.publish = (...message) => {
    sentSubjects.push(message[1]);
    return publish(...message);
  };
  const application = connectRequests(bus, { prefix: 'kv', ownsBus: true, timeoutMs: hangTimeoutMs });
  t.teardown(() => application.close());
  const plain = (subject: string, series: readonly Series[], body = ''): Request => [
    subject,
    series,
    () => nats.request(subject, body, { timeout: hangTimeoutMs }),
  ];
  const requests = [
    plain('kv.scan.default', ['scans']),
    plain('kv.count.default', ['scans']),
    plain('kv.find.default', ['scans'], '{"where":{"age":30}}'),
    plain('kv.watch.default', ['other']),
    plain('kv.put.none.k', ['failed requests']),
    plain('kv.batch.default', ['failed requests'], '{"ops":[{"op":"get","key":"absent"},{"op":"incr","key":"anna"}]}'),
    plain('kv.txn.default', ['failed requests'], 'not JSON'),
    plain('$JS.d.API.STREAM.INFO.KV_default', ['other']),
    plain('$JS.d.API.$KV.none.k', ['failed requests']),
    plain('$JS.d.API.DIRECT.GET.KV_default', ['failed requests'], 'not JSON'),
    ...requestsOf('application', application),
    ...requestsOf('administrator', admin),
  ];
  const totals = async (): Promise<number[]> => {
    const statuses = await Promise.all(cluster.nodeIds.map((id) => admin.admin.nodeStatus(id)));
    return allSeries.map((series) =>
      statuses.reduce((sum, { counters }) => sum + (counters[counterOf[series]] ?? 0), 0),
    );
  };
  const page = await open('');
  const untilQuiet = () => Promise.all(allSeries.map((series) => legendOf(page, series, /^0$/).waitFor()));
  await untilQuiet();
  for (const [name, counted, send] of requests) {
    const before = await totals();
    const isCharted = Promise.all(counted.map((series) => legendOf(page, series, /[1-9]/).waitFor()));
    sentSubjects.length = 0;
    await send().catch(() => {});
    const copies = Math.max(1, sentSubjects.filter((subject) => subject === sentSubjects[0]).length);
    await isCharted;
    await untilQuiet();
    t.same(
      (await totals()).map((total, index) => Math.ceil((total - (before[index] as number)) / copies)),
      allSeries.map((series) => Number(counted.includes(series))),
      name,
    );
  }
  await page.close();
}

async function testSizes(t: Test, { open }: Fixture): Promise<void> {
  const page = await open('#slow');
  const counted: (string | null)[] = [];
  await page.route('**/size?*', (route) => {
    const bucket = new URL(route.request().url()).searchParams.get('bucket');
    const fails = bucket === 'small' && !counted.includes(bucket);
    counted.push(bucket);
    return fails
      ? route.fulfill({ json: { keys: 0, bytes: 0, isComplete: false, problem: 'no leader' } })
      : route.continue();
  });
  await page.getByRole('link', { name: 'Buckets' }).click();
  await page.getByText('no leader').waitFor();
  await page.getByText('no leader').waitFor({ state: 'detached' });
  t.same(counted.sort(), ['carts', 'default', 'other', 'small', 'small']);
  await page.close();
}

async function testDrain(t: Test, { cluster, open }: Fixture): Promise<void> {
  await cluster.output('cluster', 'set', 'maxMoves=1', 'rebalance=off');
  cluster.joinNode('n4', ['--zone', 'z3']);
  const page = await open('');
  await page.getByRole('row', { name: /^n4/ }).getByText('up', { exact: true }).waitFor();
  const row = page.getByRole('row', { name: /^n3/ });
  // While the target is suspended, only the first move can begin.
  const targetPid = cluster.pidOf('n4') as number;
  process.kill(targetPid, 'SIGSTOP');
  try {
    await cluster.output('node', 'drain', 'n3');
    t.match(await cluster.output('node', 'ls'), /draining 13\b/);
  } finally {
    process.kill(targetPid, 'SIGCONT');
  }
  const counts = new Set<number>();
  await until('n3 is drained', async () => {
    const state = await row.locator('.state').innerText();
    const [, count] = /(\d+) to go/.exec(state) ?? [];
    if (count !== undefined) counts.add(Number(count));
    return state === 'drained';
  });
  t.ok(Math.max(...counts) > 1, `more than maxMoves were left: ${[...counts]}`);
  t.same(
    [...counts],
    [...counts].sort((a, b) => b - a),
    'the count only falls',
  );
  await cluster.signal('n3', 'SIGTERM');
  await page.locator('.lately span:not(.failure)', { hasText: 'n3 was stopped' }).waitFor();
  t.equal(await page.locator('.lately .failure', { hasText: 'n3' }).count(), 0, 'a planned stop is no failure');
  await page.close();
}

async function testReadability(t: Test, { cluster, open }: Fixture): Promise<void> {
  await cluster.output('bucket', 'config', 'small', '--ttl', '71h');
  const page = await open('');
  const change = page.locator('.lately li', { hasText: 'changed bucket small: ttl 71h' });
  t.match(await change.locator('time').innerText(), /^\d+ \w+ \d{4}, \d\d:\d\d:\d\d$/);
  const source = await readyCluster(t, { nodes: 1, shards: 1, inProcess: true });
  const link = await SiteLink.open();
  t.teardown(() => link.close());
  link.forwardTo(source.nats.url);
  await cluster.output('mirror', 'create', 'copy', '--source', 'default', '--from', link.url);
  await page.goto(new URL('#mirrors', page.url()).href);
  await page.getByText('following').waitFor();
  link.partition();
  t.match(await page.getByText('has not responded for').innerText(), /for \d+\.\d s$/);
  for (const [hash, text] of [
    ['#mirrors', 'failing'],
    ['#', 'Recommission'],
    ['#buckets', '2 days, 23 hr'],
    ['#locks', 'worker'],
    ['#slow', 'Where the time went'],
  ] as const) {
    await page.goto(new URL(hash, page.url()).href);
    await page.getByText(text).first().waitFor({ state: 'attached' });
    for (const width of [1280, 1000, 961]) {
      await page.setViewportSize({ width, height: 900 });
      for (const card of await page.locator('.card:has(table)').all()) {
        const [outer, inner] = [await card.boundingBox(), await card.locator('table').first().boundingBox()];
        t.ok(outer && inner && inner.x + inner.width < outer.x + outer.width, `${hash} fits into ${width} px`);
      }
    }
  }
  await page.close();
}

async function testOutages(t: Test, { cluster, open }: Fixture, stopUi: () => Promise<() => Promise<void>>) {
  const client = await cluster.client();
  const hashes = ['', '#locks', '#mirrors', '#slow', '#buckets'];
  const pages = await Promise.all(hashes.map(open));
  const [overview, locks, mirrors, , buckets] = pages as [Page, Page, Page, Page, Page];
  const untilCurrent = () =>
    until('no card is stale', async () =>
      (await Promise.all(pages.map((page) => page.locator('.stale').count()))).every((count) => count === 0),
    );
  const untilStale = async (cause: RegExp, stalePages = pages): Promise<void> => {
    for (const page of stalePages) {
      await until(`each card of ${page.url()} says ${cause}`, async () => {
        const notices = await page.locator('.card > .stale').allInnerTexts();
        const isMarked = (text: string) => /^Stale, as of .*\d\d:\d\d:\d\d: /.test(text) && cause.test(text);
        return notices.length === (await page.locator('.card').count()) && notices.every(isMarked);
      });
    }
    t.pass(`stale: ${cause}`);
  };
  await locks.getByRole('rowheader', { name: 'worker' }).waitFor();
  await until('the buckets are counted', async () =>
    /^\d+$/.test(await buckets.locator('[data-title=Keys]').last().innerText()),
  );
  await until('a key is hot', async () => {
    await Promise.all(Array.from({ length: 200 }, () => client.put('default', 'hot', 'v')));
    return overview.getByRole('heading', { name: 'Hot keys' }).isVisible();
  });

  await cluster.nats.stop();
  await untilStale(/lost its connection to NATS/);
  await cluster.nats.start();
  await untilCurrent();
  await overview.getByText('the console lost contact with NATS').waitFor();
  await cluster.untilSettled();

  await Promise.all(['n2', 'n4'].map((id) => cluster.signal(id, 'SIGKILL')));
  await untilStale(/n2 and n4 are down.* no majority/, [locks, mirrors]);
  t.notMatch(await locks.getByRole('main').innerText(), /None/);
  // Its reads would count as failed requests.
  await mirrors.close();
  pages.splice(pages.indexOf(mirrors), 1);
  t.equal(await locks.getByRole('rowheader', { name: 'worker' }).count(), 1, 'the lease is still shown');
  for (const hash of ['#locks', '#buckets']) {
    const page = await open(hash);
    if (hash === '#locks')
      await page
        .getByRole('status')
        .getByText(/Cannot be read.* no majority/)
        .waitFor();
    else await page.getByText('2 days, 23 hr').waitFor();
    t.notMatch(await page.getByRole('main').innerText(), /None|\d\.\d{3,} ?ms/);
    await page.close();
  }
  await legendOf(overview, 'failed requests', /^0$/).waitFor();
  const isCharted = legendOf(overview, 'failed requests', /[1-9]/).waitFor();
  await t.rejects(client.put('carts', 'k', 'v', { timeoutMs: 3000 }), 'the write misses its quorum');
  await isCharted;
  cluster.startNode('n2');
  await untilCurrent();

  const startAgain = await stopUi();
  await untilStale(/kvctl ui is not responding/);
  await startAgain();
  await untilStale(/kvctl ui was restarted and has a new token/);
}

async function test(t: Test): Promise<void> {
  const cluster = await readyCluster(t, { shards: 12, settings: { jetstreamDomain: 'd' } });
  await cluster.output('bucket', 'index', 'default', 'age', '$.age');
  await cluster.output('bucket', 'create', 'small', '--max-value', '1000');
  await cluster.output('bucket', 'create', 'carts', '--mode', 'leaderless', '--strict');
  await cluster.output('put', 'anna', '{"age":30}');
  await cluster.output('lease', 'grant', '{mail}/worker', '1h');
  await until('the index is built', () => cluster.output('find', 'age=30'));
  const startUi = (port: string): Promise<KvctlServer> =>
    startKvctlServer([...cluster.targetArgs, 'ui', '--port', port]);
  let ui = await startUi('0');
  t.teardown(() => ui.stop());
  const browser = await launchBrowser();
  t.teardown(() => browser.close());
  const open = async (hash: string): Promise<Page> => {
    const page = await browser.newPage();
    page.setDefaultTimeout(hangTimeoutMs);
    await page.goto(ui.url + hash);
    return page;
  };
  const stopUi = async () => {
    await ui.stop();
    return async () => {
      ui = await startUi(new URL(ui.url).port);
    };
  };
  const fixture = { cluster, open };
  const options = { timeout: hangGuardMs };
  await t.test('the charts count each kind of request and error once', options, (t) => testCharts(t, fixture));
  await t.test('only the bucket whose count has failed is counted again', options, (t) => testSizes(t, fixture));
  await t.test('a drain counts down', options, (t) => testDrain(t, fixture));
  await t.test('settings and times are readable, and tables fit', options, (t) => testReadability(t, fixture));
  await t.test('every card is marked as stale during an outage', options, (t) => testOutages(t, fixture, stopUi));
}

if (executablePath === undefined)
  t.pass('no Chromium here', { skip: 'it takes a chromium on the PATH, or at CHROME_BIN' });
else await t.test('the views follow the cluster', { timeout: hangGuardMs }, test);
