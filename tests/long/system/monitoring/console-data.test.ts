/**
 * Goal: in a browser, a user finds keys, resolves conflicts, configures buckets, and sees locks, mirrors and slow
 * operations. The pages say when the cluster is away, and recover.
 * Method: one node, `kvctl ui` and a real Chromium. Skipped without Chromium on the PATH or at CHROME_BIN.
 */
import { hostname } from 'node:os';
import type { Page } from 'playwright-core';
import t from '#tap';
import { connect } from '../../../../src/index.js';
import { readyCluster } from '../../../support/cluster.js';
import { startKvctlServer } from '../../../support/real-cluster/kvctl-server.js';
import { executablePath, launchBrowser } from './console-browser.js';

const hangTimeoutMs = 60_000;
const markup = '<img src=x onerror=alert(1)>';

const button = (page: Page, name: string) => page.getByRole('button', { name, exact: true });
const link = (page: Page, name: string) => page.getByRole('link', { name, exact: true });
const keyAt = (bucket: string, key: string): string =>
  `#keys?bucket=${bucket}&key=${Buffer.from(key).toString('base64url')}`;

async function test(): Promise<void> {
  const cluster = await readyCluster(t, { nodes: 1, shards: 2 });
  const client = await cluster.client();
  const stored = async (bucket: string, key: string) => (await client.get(bucket, key))?.value.toString();
  await cluster.output('bucket', 'create', 'ordered', '--kind', 'ordered', '--history', '5');
  await cluster.output('bucket', 'create', 'merging', '--mode', 'leaderless', '--merge', 'newest');
  await cluster.output('bucket', 'create', 'large');
  const pairs = [
    ['user/eu.anna', '{"age":31}'],
    ['user/eu.bob', '{"age":17}'],
    [`user/${markup}`, markup],
    ['city', 'Oslo'],
  ] as const;
  for (const bucket of ['default', 'ordered', 'merging']) await client.putMany(bucket, pairs);
  await cluster.output('mirror', 'create', 'copy', '--from', cluster.nats.url, '--source', 'default');
  await client.putMany(
    'large',
    Array.from({ length: 250 }, (_, at) => [`row/${1000 + at}`, 'x'] as const),
  );
  const ui = await startKvctlServer([...cluster.targetArgs, '-t', '10s', 'ui']);
  t.teardown(ui.stop);
  const browser = await launchBrowser();
  t.teardown(() => browser.close());
  const page = await browser.newPage({ viewport: { width: 1280, height: 900 } });
  page.setDefaultTimeout(hangTimeoutMs);
  const complaints: string[] = [];
  page.on('pageerror', ({ message }) => complaints.push(message));
  page.on('dialog', (dialog) => complaints.push(`a value ran: ${dialog.message()}`));
  const open = async (hash: string): Promise<void> => {
    await page.goto('about:blank');
    await page.goto(ui.url + hash);
  };
  const search = async (by: string, text: string): Promise<void> => {
    await page.getByLabel('Search by').selectOption(by);
    await page.getByRole('searchbox').fill(text);
  };

  await t.test('a mirror shows its state and lag, and its keys cannot be edited', async (t) => {
    await open('#mirrors');
    await page.getByRole('row', { name: /^copy default of .* following [\d.]+ sec/ }).waitFor();
    await open(keyAt('copy', 'city'));
    await link(page, 'Download').waitFor();
    await page.getByText('Read-only mirror of default').waitFor();
    t.equal(await page.getByText(/^(Edit|Delete \.\.\.|New key)$/).count(), 0);
  });

  await t.test('a long entry of the recent changes wraps on a phone', async (t) => {
    await page.setViewportSize({ width: 390, height: 800 });
    await open('#');
    await page.getByText('mirror from').waitFor();
    t.equal(await page.evaluate('document.documentElement.scrollWidth'), 390);
    await page.setViewportSize({ width: 1280, height: 900 });
  });

  for (const bucket of ['default', 'ordered', 'merging', 'copy']) {
    await t.test(`the keys of bucket ${bucket} are found in the tree and by substring`, async (t) => {
      await open(`#keys?bucket=${bucket}`);
      await page.getByText('live', { exact: true }).waitFor();
      await link(page, 'Tree').click();
      await button(page, 'user/ 3 keys').click();
      await link(page, markup).waitFor();
      await button(page, 'eu. 2 keys').press('ArrowRight');
      await link(page, 'anna').press('ArrowDown');
      await page.keyboard.press('Enter');
      await page.getByRole('heading', { name: 'user/eu.bob' }).waitFor();
      await page.reload();
      await link(page, 'bob').waitFor();
      await search('Key contains', 'EU.');
      await page.getByText('2 found in all 4 keys').waitFor();
      await search('Value contains', 'osl');
      await page.getByText('1 found in all 4 keys').waitFor();
      t.same(await page.locator('.keys .key').allTextContents(), ['city']);
    });
  }

  await t.test('a search that finds nothing names the bucket, and offers the substring searches', async (t) => {
    for (const layout of ['', '&tree=/']) {
      await open(`#keys?bucket=ordered&prefix=Oslo${layout}`);
      await page.getByText('No key in bucket ordered begins with "Oslo".').waitFor();
      t.same(await page.locator('.nothing-found a').allTextContents(), ['Search anywhere in keys', 'Search in values']);
      await link(page, 'Search anywhere in keys').click();
      await page.getByText('No key in bucket ordered contains "Oslo".').waitFor();
      await link(page, 'Search in values').click();
      await link(page, 'city Oslo').waitFor();
    }
    await search('Value contains', 'anna');
    await page.getByText('No value in bucket ordered contains "anna".').waitFor();
    t.same(await page.locator('.nothing-found a').allTextContents(), ['Search anywhere in keys']);
  });

  await t.test('arrow-down in the search box moves to the first result of the typed text', async (t) => {
    const untilFocused = (text: string) => page.locator('.keys :focus', { hasText: text }).waitFor();
    await open('#keys?tree=/&prefix=user');
    await button(page, 'user/ 3 keys').waitFor();
    await page.getByRole('searchbox').press('ArrowDown');
    await untilFocused('user/');
    await open('#keys');
    await link(page, 'city Oslo').waitFor();
    await page.getByRole('searchbox').fill('user/eu');
    await page.keyboard.press('ArrowDown');
    await untilFocused('user/eu.anna');
    await page.keyboard.press('ArrowDown');
    await page.keyboard.press('Enter');
    await t.resolves(page.getByRole('heading', { name: 'user/eu.bob' }).waitFor());
  });

  await t.test('a search and a folder continue where they stopped', async (t) => {
    await open('#keys?bucket=large&by=keys&text=w/');
    await page.getByText('100 found in the first 100 keys, up to row/1099').waitFor();
    await button(page, 'Search further').click();
    await page.getByText('200 found in the first 200 keys').waitFor();
    await button(page, 'Search further').click();
    await page.getByText('250 found in all 250 keys').waitFor();
    await link(page, 'Tree').click();
    await button(page, 'row/ 100+ keys').click();
    await button(page, 'Show more').click();
    await link(page, '1199').waitFor();
    t.equal(await page.locator('.tree a').count(), 200);
    await link(page, '1150').click();
    await button(page, 'Delete ...').click();
    await page.getByLabel('Type row/1150').fill('row/1150');
    await button(page, 'Delete').click();
    await link(page, '1200').waitFor();
    t.equal(await link(page, '1150').count(), 0, 'both pages are read again after a write');
    await client.put('large', 'row/1150', 'x');
  });

  await t.test('broken JSON is saved only on request', async (t) => {
    await open(keyAt('large', 'row/1000'));
    await button(page, 'Edit').click();
    await page.getByLabel('Value', { exact: true }).fill('{"a":1,}');
    await page.keyboard.press('Control+Enter');
    await page.getByText('This is not valid JSON').waitFor();
    await page.keyboard.press('Control+Enter');
    t.equal(await stored('large', 'row/1000'), 'x');
    await button(page, 'Save anyway').click();
    await button(page, 'Edit').waitFor();
    t.equal(await stored('large', 'row/1000'), '{"a":1,}');
  });

  for (const bucket of ['ordered', 'merging']) {
    await t.test(`a conflict in bucket ${bucket} shows both values, and either can be chosen`, async (t) => {
      const shows = (side: string, text: string) => page.getByRole('article', { name: side }).getByText(text).waitFor();
      const collide = async (mine: string, theirs: string): Promise<void> => {
        await button(page, 'Edit').click();
        await page.locator('textarea').fill(mine);
        await client.put(bucket, 'city', theirs);
        // The page knows the new value by now, and still must not overwrite it.
        await link(page, `city ${theirs}`).waitFor();
        await button(page, 'Save').click();
        await shows('Theirs', theirs);
        await shows('Yours', mine);
      };
      await open(keyAt(bucket, 'city'));
      await collide('Bergen', markup);
      await button(page, 'Keep theirs').click();
      await page.locator('pre', { hasText: markup }).waitFor();
      t.equal(await stored(bucket, 'city'), markup);
      await collide('Bergen', 'Paris');
      await client.delete(bucket, 'city');
      await button(page, 'Save yours').click();
      await page.getByText('This key has been deleted').waitFor();
      t.equal(await stored(bucket, 'city'), undefined);
      await button(page, 'Save yours').click();
      await button(page, 'Edit').waitFor();
      t.equal(await stored(bucket, 'city'), 'Bergen');
      await link(page, 'New key').click();
      await page.getByLabel('Key', { exact: true }).fill('city');
      await button(page, 'Save').click();
      await shows('Theirs', 'Bergen');
      await button(page, 'Keep theirs').click();
      await button(page, 'Edit').waitFor();
    });
  }

  await t.test('a value that is saved after a conflict does not get an outdated expiry', async (t) => {
    const expiry = async () => (await client.get('ordered', 'session'))?.expiresAtMs;
    const edit = async (meanwhile: () => Promise<unknown>): Promise<void> => {
      await open(keyAt('ordered', 'session'));
      await button(page, 'Edit').click();
      await page.locator('textarea').fill('mine');
      await meanwhile();
      await button(page, 'Save').click();
    };
    const saveMine = async (): Promise<void> => {
      await button(page, 'Save yours').click();
      await page.locator('textarea').waitFor({ state: 'detached' });
    };
    const hourMs = 3_600_000;
    await client.put('ordered', 'session', 'a', { ttlMs: hourMs });
    await edit(() => client.put('ordered', 'session', 'b', { ttlMs: 100 * hourMs }));
    await saveMine();
    t.ok(Number(await expiry()) > Date.now() + 99 * hourMs, 'the key stays extended');

    await edit(() => client.delete('ordered', 'session'));
    await page.getByText('This key has been deleted, or has expired').waitFor();
    await page.getByLabel('TTL').fill('2h');
    await saveMine();
    t.ok(Number(await expiry()) < Date.now() + 3 * hourMs, 'the key has the new TTL');
    await client.delete('ordered', 'session');
  });

  await t.test('a bucket is counted, configured and indexed, and searched by the index', async (t) => {
    await open('#buckets');
    await page.getByLabel('Bucket name').fill('events');
    await page.getByLabel('Bucket kind').selectOption('ordered');
    await button(page, 'Create').click();
    await page.getByRole('row', { name: /^events ordered: .* 0 0 bytes/ }).waitFor();
    await page.getByRole('row', { name: /^large .* 250 [\d.]+ kB/ }).waitFor();
    await page
      .getByRole('row', { name: /^ordered/ })
      .getByRole('link', { name: 'Settings' })
      .click();
    await page.getByLabel('ttl', { exact: true }).fill('soon');
    await button(page, 'Save settings').click();
    await page.getByText('ttl: invalid duration').waitFor();
    await page.getByLabel('ttl', { exact: true }).fill('36h');
    await page.getByLabel('history').fill('2');
    await button(page, 'Save settings').click();
    await page.getByLabel('Type ordered').fill('ordered');
    await button(page, 'Apply').click();
    await page.getByText('Saved').waitFor();
    t.match(await cluster.output('bucket', 'config', 'ordered'), /^ttl +36h$[\s\S]*^history +2$/m);
    await page.getByLabel('Index name').fill('age');
    await page.getByLabel('Index path').fill('$.age');
    await page.getByLabel('unique').check();
    await button(page, 'Create index').click();
    await page.getByRole('row', { name: 'age $.age yes ready' }).waitFor();
    await link(page, 'age').click();
    await page.getByText('2 keys').waitFor();
    t.same(await page.locator('.keys .key').allTextContents(), ['user/eu.bob', 'user/eu.anna']);
    t.same(await page.locator('.keys .indexed').allTextContents(), ['age: 17', 'age: 31']);
    await page.getByRole('searchbox').fill('>=18');
    await page.getByText('1 key').waitFor();
    await page.getByRole('searchbox').fill('99');
    await page.getByText('No key in bucket ordered matches.').waitFor();
    await open('#buckets?bucket=ordered');
    await button(page, 'Drop ...').click();
    await page.getByLabel('Type age').fill('age');
    await button(page, 'Drop').click();
    await page.getByText('None. An index finds').waitFor();
  });

  await t.test('a lock shows its holder and its waiter, who gets it when the lease is revoked', async (t) => {
    const store = await connect({ servers: cluster.nats.url, cluster: 'test', timeout: '60s' });
    t.teardown(() => store.close());
    for (const bucket of ['large', 'ordered']) {
      const held = await store.bucket(bucket).lock('report', { ttl: '10m' });
      const waiting = store.bucket(bucket).lock('report', { ttl: '10m' });
      await open(`#locks?bucket=${bucket}`);
      await page.getByText('1 holder, 1 waiting').waitFor();
      const row = page.getByRole('row', { name: ` holds ${held.fencing} ` });
      t.equal(await row.locator('.holder').innerText(), `${hostname()} (pid ${process.pid})`);
      const name = await row.getByRole('rowheader').innerText();
      await row.getByRole('button').click();
      await page.getByRole('dialog').getByRole('textbox').fill(name);
      await button(page, 'Revoke').click();
      t.ok((await waiting).fencing > held.fencing);
      await page.getByText('1 holder, 0 waiting').waitFor();
    }
    const ctrlC = new AbortController();
    const holding = cluster.kvctl(['lock', 'named', '--holder', markup], { signal: ctrlC.signal });
    await open('#locks');
    await page.locator('.holder', { hasText: markup }).waitFor();
    ctrlC.abort();
    await holding;
    for (const bucket of ['large', 'ordered']) await page.getByText(`0 waiting, in bucket ${bucket}`).waitFor();
    await client.grant('ordered', '{w}/worker', 600_000);
    await client.put('ordered', '{w}/address', markup, { lease: '{w}/worker' });
    await button(page, '1 key').click();
    await link(page, '{w}/address').click();
    await page.locator('pre', { hasText: markup }).waitFor();
  });

  await t.test('the slow log has operations, and no view is wider than a phone', async (t) => {
    await page.setViewportSize({ width: 390, height: 800 });
    for (const [hash, text] of [
      ['#slow', 'The nodes measure these times'],
      ['#mirrors', 'The lag is'],
      ['#locks?bucket=ordered', '1 holder'],
      ['#locks', 'in bucket large'],
      ['#buckets?bucket=merging', 'write-quorum'],
      ['#keys?tree=/', '3 keys'],
    ] as const) {
      await open(hash);
      await page.getByText(text).waitFor();
      t.equal(await page.evaluate('document.documentElement.scrollWidth'), 390, hash);
    }
    await page.setViewportSize({ width: 1280, height: 900 });
  });

  await t.test('the list is not live without the cluster, and it and a failed search recover', async (t) => {
    const live = page.getByText('live', { exact: true });
    const restart = async (): Promise<void> => {
      cluster.startNode('n1');
      await cluster.untilLed();
    };
    await open('#keys');
    await live.waitFor();
    await cluster.signal('n1', 'SIGKILL');
    await page.getByText('Stale, as of').waitFor();
    t.equal(await live.count(), 0);
    await restart();
    await client.put('default', 'city', 'Tromsø');
    await link(page, 'city Tromsø').waitFor();
    await live.waitFor();

    await cluster.signal('n1', 'SIGKILL');
    await page.getByRole('searchbox').fill('cit');
    await page.getByText('Cannot be read').waitFor();
    t.equal(await live.count(), 0);
    await restart();
    await link(page, 'city Tromsø').waitFor();
    await live.waitFor();
    await ui.stop();
    await page.getByText('Stale, as of').waitFor();
  });

  t.same(complaints, []);
}

if (executablePath === undefined)
  t.pass('no Chromium here', { skip: 'it takes a chromium on the PATH, or at CHROME_BIN' });
else await test();
