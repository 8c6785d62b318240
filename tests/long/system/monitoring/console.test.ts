/// <reference types="node" />
/**
 * Goal: a user can inspect and change a cluster in a browser.
 * Method: a cluster, `kvctl ui` and a real Chromium that acts as a user would. Skipped without Chromium on the PATH or
 * at CHROME_BIN.
 */
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import type { BrowserContext, Page } from 'playwright-core';
import t from '#tap';
import { executablePath, launchBrowser } from './console-browser.js';

const kvctlPath = join(import.meta.dirname, '..', '..', '..', '..', 'bin', 'kvctl.js');
const hangTimeoutMs = 60_000;

const directory = mkdtempSync(join(tmpdir(), 'ringraft-console-'));
const env = { ...process.env, NATS_URL: '', KVCTL_TIMEOUT: '60s' };

const kvctl = async (...args: string[]): Promise<string> =>
  (await promisify(execFile)(process.execPath, [kvctlPath, ...args], { cwd: directory, env })).stdout;

/** Starts `kvctl ui`. Returns the address that it prints, and a function that stops it. */
async function startConsole(): Promise<{ readonly url: string; readonly stop: () => Promise<void> }> {
  const child = spawn(process.execPath, [kvctlPath, 'ui'], {
    cwd: directory,
    env,
    stdio: ['ignore', 'pipe', 'ignore'],
  });
  const [line] = await once(child.stdout, 'data');
  const stop = async (): Promise<void> => {
    child.kill('SIGINT');
    await once(child, 'exit');
  };
  return { url: String(line).trim(), stop };
}

async function test(): Promise<void> {
  await kvctl('up', '--port', '0', '--nodes', '4', '--shards', '4');
  t.teardown(() => kvctl('down'));
  await kvctl('mset', 'user/anna', '{"name":"Anna"}', 'user/<b>', '<img src=x onerror=alert(1)>', 'other', 'x');
  await kvctl('bucket', 'create', 'tags', '--mode', 'leaderless', '--merge', 'set');
  await kvctl('add', '-b', 'tags', 'post', 'red');
  await kvctl('bucket', 'create', 'kept', '--history', '5');
  await kvctl('put', '-b', 'kept', 'theme', 'light');
  await kvctl('put', '-b', 'kept', 'theme', 'dark');
  await kvctl('bucket', 'create', 'people', '--mode', 'leaderless', '--merge', 'map');
  await kvctl('put', '-b', 'people', 'anna', 'Oslo', '--field', 'city');
  const console = await startConsole();
  t.teardown(console.stop);
  const browser = await launchBrowser();
  t.teardown(() => browser.close());
  const context = await browser.newContext({ viewport: { width: 1280, height: 900 } });
  context.setDefaultTimeout(hangTimeoutMs);

  const complaints: string[] = [];
  const open = async (hash: string, on: BrowserContext = context): Promise<Page> => {
    const page = await on.newPage();
    page.on('pageerror', ({ message }) => complaints.push(message));
    page.on('console', (message) => {
      // A missing key, a conflict and a busy cluster are valid responses. Status 400 would mean that the page sent a wrong request.
      const isAnswer = /status of (404|409|503)/.test(message.text());
      if (message.type() === 'error' && !isAnswer) complaints.push(message.text());
    });
    page.on('dialog', (dialog) => complaints.push(`a value ran: ${dialog.message()}`));
    await page.goto(console.url + hash);
    return page;
  };

  await t.test("the first page shows the cluster's health", async (t) => {
    const page = await open('');
    await page
      .getByRole('heading', {
        name: /^Healthy: 4 nodes .* 4 shards .* 1 node failure\.$/,
      })
      .waitFor();
    t.equal(await page.getByRole('row').count(), 5);
    const titles = await page.getByRole('columnheader').allTextContents();
    t.same(titles.slice(4, 6), ['Data shards led', 'Data shard replicas']);
    await page.getByText('Details', { exact: true }).click();
    await page
      .getByText('These counts exclude the system shard, which holds the cluster map. kvctl status includes it.')
      .waitFor();
    await page.getByText(/^n1 leads \d data shards?$/).waitFor();
    await page.getByRole('slider').press('ArrowRight');
    const isHandedOver = page.getByText('takes over again when it is healthy');
    while (!(await isHandedOver.isVisible())) {
      // A busy cluster may refuse, and a user would then retry.
      await page.getByRole('button', { name: 'Make leader' }).first().click();
      await isHandedOver.waitFor({ timeout: 10_000 }).catch(() => {});
    }
    await page.close();
  });

  await t.test('keys are found, shown as text whatever they hold, and watched', async (t) => {
    const page = await open('#keys');
    await page.getByText('3 keys').waitFor();
    await page.keyboard.press('/');
    await page.keyboard.type('user/');
    await page.getByText('2 keys').waitFor();
    await page.getByRole('link', { name: 'user/<b>' }).click();
    await page.locator('pre', { hasText: '<img src=x onerror=alert(1)>' }).waitFor();
    await page.getByText('live', { exact: true }).waitFor();
    await kvctl('put', 'user/zoe', 'new');
    await page.getByRole('link', { name: 'user/zoe' }).waitFor();
    await kvctl('del', 'user/zoe');
    await page.getByText('2 keys').waitFor();
    t.equal(await page.getByRole('link', { name: 'user/zoe' }).count(), 0);
    await page.close();
  });

  await t.test('a value that another client has written meanwhile is not lost', async (t) => {
    const page = await open('#keys');
    await page.getByRole('link', { name: 'user/anna' }).click();
    await page.getByRole('button', { name: 'Edit' }).click();
    await kvctl('put', 'user/anna', 'from elsewhere');
    await page.getByLabel('Value').fill('"from here"');
    await page.getByLabel('Value').press('Control+Enter');
    await page.getByText('Another client has changed this key').waitFor();
    t.equal(await kvctl('get', 'user/anna'), 'from elsewhere');
    await page.getByRole('button', { name: 'Save yours' }).click();
    await page.getByRole('button', { name: 'Edit' }).waitFor();
    await page.locator('pre', { hasText: 'from here' }).waitFor();
    t.equal(await kvctl('get', 'user/anna'), '"from here"');
    await page.close();
  });

  await t.test('an older version is restored', async (t) => {
    const page = await open('#keys?bucket=kept');
    await page.getByRole('link', { name: 'theme' }).click();
    await page.getByRole('button', { name: 'Versions' }).click();
    await page.getByRole('button', { name: 'light' }).click();
    await page.getByRole('button', { name: 'Restore this version' }).click();
    await page.getByRole('link', { name: 'theme light' }).waitFor();
    t.equal(await kvctl('get', '-b', 'kept', 'theme'), 'light');
    await page.close();
  });

  await t.test('bytes are edited as hex, and what is too long to show is replaced by a file', async (t) => {
    const page = await open('#keys?new=yes');
    await page.getByLabel('Key', { exact: true }).fill('bytes');
    await page.getByLabel('Input format').selectOption('Hex');
    await page.getByLabel('Value').fill('00 ff');
    await page.getByRole('button', { name: 'Save' }).click();
    await page.getByText('2 bytes').waitFor();
    await page.getByRole('button', { name: 'Edit' }).click();
    t.equal(await page.getByLabel('Value').inputValue(), '00 ff');
    const replace = async (buffer: Buffer): Promise<void> => {
      await page.getByLabel('Value').setInputFiles({ name: 'file', mimeType: 'application/octet-stream', buffer });
      await page.getByRole('button', { name: 'Save' }).click();
    };
    await page.getByLabel('Input format').selectOption('A file');
    await replace(Buffer.alloc(100_000, 'long '));
    await page.getByText('Only the beginning of this value (100 kB) is shown').waitFor();
    await page.getByRole('button', { name: 'Replace' }).click();
    await replace(Buffer.from('short'));
    await page.locator('pre', { hasText: /^short$/ }).waitFor();
    t.equal(await kvctl('get', 'bytes'), 'short');
    await kvctl('del', 'bytes');
    await page.close();
  });

  await t.test('fields of a map are changed one by one', async (t) => {
    const page = await open('#keys?bucket=people');
    await page.getByRole('link', { name: 'anna' }).click();
    await page.getByLabel('New field').fill('visits');
    await page.getByLabel('Kind').selectOption('counter');
    await page.getByLabel('Count').fill('2');
    await page.getByRole('button', { name: 'Add', exact: true }).click();
    await page.getByRole('button', { name: 'Subtract' }).click();
    await page.locator('.total', { hasText: /^1$/ }).waitFor();
    await page.getByRole('button', { name: 'Remove city' }).click();
    await page.getByRole('button', { name: 'Remove city' }).waitFor({ state: 'detached' });
    t.equal(await kvctl('get', '-b', 'people', 'anna'), '{"visits":1}');
    await page.close();
  });

  await t.test('on a phone in dark mode, one pane shows at a time and nothing is wider than the screen', async (t) => {
    const phone = await browser.newContext({ viewport: { width: 390, height: 800 }, colorScheme: 'dark' });
    phone.setDefaultTimeout(hangTimeoutMs);
    const page = await open('#keys?bucket=tags', phone);
    await page.getByRole('link', { name: 'post' }).click();
    await page.getByLabel('New member').fill('blue');
    await page.getByLabel('New member').press('Enter');
    await page.getByRole('button', { name: 'Remove blue' }).waitFor();
    t.equal(await page.getByRole('combobox', { name: 'Bucket' }).isVisible(), false);
    for (const hash of ['#', '#buckets', '#keys']) {
      await page.goto(console.url + hash);
      await page.getByRole('heading').or(page.getByText('3 keys')).first().waitFor();
      t.equal(await page.evaluate(() => document.documentElement.scrollWidth), 390, hash);
    }
    t.match(await page.evaluate(() => getComputedStyle(document.documentElement).backgroundColor), 'rgb(14, 17, 22)');
    await phone.close();
  });

  await t.test('a destructive action requires typing the name', async (t) => {
    const page = await open('#');
    const row = page.getByRole('row', { name: /^n4/ });
    await row.getByRole('button', { name: 'Drain ...' }).click();
    const drain = page.getByRole('button', { name: 'Drain', exact: true });
    t.equal(await drain.isDisabled(), true);
    await page.getByLabel('Type n4').fill('n4');
    await drain.click();
    await row.getByText('drained').waitFor();
    await row.getByRole('button', { name: 'Recommission' }).click();
    await row.getByText('up', { exact: true }).waitFor();
    await page.goto(`${console.url}#keys`);
    await page.getByRole('link', { name: 'other' }).click();
    await page.getByRole('button', { name: 'Delete ...' }).click();
    await page.getByLabel('Type other').fill('other');
    await page.keyboard.press('Enter');
    await page.getByText('2 keys').waitFor();
    t.equal(await kvctl('count'), '2\n');
    await page.close();
  });

  t.same(complaints, []);
}

t.teardown(() => rmSync(directory, { recursive: true, force: true }));
if (executablePath === undefined)
  t.pass('no Chromium here', { skip: 'it takes a chromium on the PATH, or at CHROME_BIN' });
else await test();
