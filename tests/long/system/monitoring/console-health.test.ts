/**
 * Goal: the console and `kvctl status` give the same verdict while nodes fail, and the console gives none without a cluster.
 * The console also shows the errors, and lists the failures and returns.
 * Method: three nodes that are killed one by one, and a real Chromium. Skipped without Chromium on the PATH or at CHROME_BIN.
 */
import t, { type Test } from '#tap';
import { readyCluster } from '../../../support/cluster.js';
import { startKvctlServer } from '../../../support/real-cluster/kvctl-server.js';
import { until } from '../../../support/until.js';
import { executablePath, launchBrowser } from './console-browser.js';

const hangGuardMs = 600_000;
const hangTimeoutMs = 60_000;

async function test(t: Test): Promise<void> {
  const cluster = await readyCluster(t, { shards: 2 });
  await cluster.output('bucket', 'create', 'jobs', '--kind', 'ordered');
  const ui = await startKvctlServer([...cluster.targetArgs, 'ui']);
  t.teardown(ui.stop);
  const browser = await launchBrowser();
  t.teardown(() => browser.close());
  const page = await browser.newPage();
  page.setDefaultTimeout(hangTimeoutMs);
  await page.goto(ui.url);

  const untilMarked = (word: string) => page.getByRole('banner').getByText(word, { exact: true }).waitFor();
  const untilBothSay = async (verdict: RegExp): Promise<void> => {
    const sentence = await until('kvctl status gives the verdict', async () => {
      const [firstLine = ''] = (await cluster.kvctl(['status'])).stdout.toString().split('\n');
      return verdict.test(firstLine) && firstLine;
    });
    await page.getByRole('heading', { name: sentence, exact: true }).waitFor();
    await untilMarked(sentence.split(':', 1)[0] as string);
  };

  await untilBothSay(/^Healthy: 3 nodes .* 2 shards .* 1 node failure\.$/);
  t.match(await page.getByRole('banner').innerText(), /^Ringraft\s+test\s/);
  const changes = (text: string) => page.locator('.lately').getByText(text, { exact: true });
  await cluster.signal('n3', 'SIGKILL');
  await untilBothSay(/^Degraded: n3 is down\. .* 2 shards and the system shard\. .* no spare .* n3\.$/);
  t.notMatch(await page.getByRole('main').innerText(), /moved elsewhere|being replaced|no spare node for/);
  t.equal(await page.locator('.slice .away').count(), 2, 'the ring marks the replicas of n3');
  await changes('n3 went down').waitFor();
  await page.getByText('No figures from n3.').waitFor();
  t.equal(await page.getByRole('button', { name: 'Remove' }).count(), 0, 'n3 may still return');
  await page.getByRole('slider').press('ArrowRight');
  const replica = page.locator('.shard li', { hasText: 'n3' });
  await replica.getByText('unavailable').waitFor();
  t.equal(await replica.getByRole('button').count(), 0, 'n3 is not offered as leader');

  const show = (view: string) => page.getByRole('navigation').getByRole('link', { name: view }).click();
  await show('Keys');
  await page.getByLabel('Bucket', { exact: true }).selectOption('jobs');
  await page.locator('nav a[href="#keys?bucket=jobs"]').waitFor();
  await show('Locks');
  await page.getByRole('heading', { name: 'Other leases' }).waitFor();
  t.equal(await page.getByLabel('Bucket', { exact: true }).inputValue(), '', 'locks are those of all buckets');
  await show('Keys');
  await page.getByRole('heading', { name: 'Other leases' }).waitFor({ state: 'detached' });
  t.equal(await page.getByLabel('Bucket', { exact: true }).inputValue(), 'jobs', 'a change of view keeps the bucket');
  await show('Cluster');

  await cluster.signal('n2', 'SIGKILL');
  await untilBothSay(
    /^Down: n2 and n3 .* 2 of 2 shards \(1, 2\) .* 100\.0 % .* bucket jobs .* system shard .* no majority/,
  );

  await changes('n2 went down').waitFor();
  t.notMatch(await page.locator('.ring').innerText(), /leads all shards/);
  const errorsOf = (series: string) => page.locator('.legend span', { hasText: series }).locator('b').innerText();
  await until('the chart shows the writes that find no leader', async () => {
    await cluster.kvctl(['put', 'key', 'value', '--timeout', '500ms']);
    return Number(await errorsOf('refused attempts')) > 0;
  });

  await cluster.signal('n1', 'SIGKILL');
  await untilMarked('Unreachable');
  await page
    .locator('.card', { hasText: 'Nodes' })
    .getByRole('status')
    .getByText('cannot reach any node')
    .first()
    .waitFor();

  for (const id of cluster.nodeIds) cluster.startNode(id);
  await untilMarked('Healthy');
  for (const text of ['n3 went down', 'n3 is back', 'n2 went down', 'n2 is back'])
    t.equal(await changes(text).count(), 1, text);
  await ui.stop();
  await t.resolves(untilMarked('Unreachable'), 'a console that has ended gives no verdict');
}

if (executablePath === undefined)
  t.pass('no Chromium here', { skip: 'it takes a chromium on the PATH, or at CHROME_BIN' });
else await t.test('the verdict follows the nodes', { timeout: hangGuardMs }, test);
