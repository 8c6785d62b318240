/**
 * Goal: the console never discards a value that its user has not seen, or a draft without a question, and applies a
 * write once.
 * Method: three nodes with a nats-server each, `kvctl ui` at n1's server, and a real Chromium. Another client writes at
 * n2's server. Skipped without Chromium on the PATH or at CHROME_BIN.
 */
import t from '#tap';
import { connectClient } from '../../../../src/client/direct/index.js';
import { connectNats } from '../../../../src/protocol/transport/index.js';
import { TestCluster } from '../../../support/cluster.js';
import { kvctl } from '../../../support/kvctl.js';
import { ProxiedMesh, serverNames } from '../../../support/nats/proxied-mesh.js';
import { startKvctlServer } from '../../../support/real-cluster/kvctl-server.js';
import { until } from '../../../support/until.js';
import { executablePath, launchBrowser } from './console-browser.js';

const hangTimeoutMs = 60_000;
const hourMs = 3_600_000;

async function test(): Promise<void> {
  const cluster = await TestCluster.create({ shards: 2, inProcess: true });
  const mesh = await ProxiedMesh.start(cluster.nodeIds);
  t.teardown(() => cluster.stop().finally(() => mesh.stop()));
  for (const [index, id] of cluster.nodeIds.entries())
    cluster.startNode(id, mesh.nodeArgsOf(id, serverNames.slice(index, index + 1)));
  const targetArgs = ['--cluster', 'test', '-s', mesh.server('s1').url];
  await until('the cluster is healthy', async () => (await kvctl([...targetArgs, 'status', '--check'])).code === 0);
  const bus = await connectNats({ servers: [mesh.server('s2').url], name: 'other' }, ['client']);
  const client = await connectClient(bus, { cluster: 'test', timeoutMs: hangTimeoutMs, ownsBus: true });
  t.teardown(() => client.close());
  await client.admin.manage({ op: 'createBucket', name: 'ordered', ordered: true, history: 5 });
  await client.admin.manage({ op: 'createBucket', name: 'kept', history: 5 });
  for (const merge of ['siblings', 'newest', 'counter', 'set', 'flag', 'map'] as const)
    await client.admin.manage({ op: 'createBucket', name: merge, mode: 'leaderless', merge });
  const stored = async (bucket: string, key: string, field?: string) =>
    (await client.get(bucket, key, field === undefined ? {} : { field }))?.value.toString('latin1');

  const ui = await startKvctlServer([...targetArgs, '-t', '20s', 'ui']);
  t.teardown(ui.stop);
  const browser = await launchBrowser();
  t.teardown(() => browser.close());
  const page = await browser.newPage({ viewport: { width: 1000, height: 900 } });
  page.setDefaultTimeout(hangTimeoutMs);
  const [errors, browserDialogs]: [string[], string[]] = [[], []];
  page.on('pageerror', ({ message }) => errors.push(message));
  page.on('dialog', (dialog) => {
    browserDialogs.push(dialog.type());
    void dialog.accept();
  });
  const button = (name: string) => page.getByRole('button', { name, exact: true });
  const link = (name: string) => page.getByRole('link', { name, exact: true });
  const input = (label: string) => page.getByLabel(label, { exact: true });
  const editor = page.locator('textarea');
  const shows = (text: string | RegExp) => page.locator('main').getByText(text).first().waitFor();
  const showsBoth = async (theirs: string | RegExp, yours: string): Promise<void> => {
    await page.getByRole('article', { name: 'Theirs' }).getByText(theirs).first().waitFor();
    await page.getByRole('article', { name: 'Yours' }).getByText(yours).waitFor();
  };
  const open = async (hash: string): Promise<void> => {
    await page.goto('about:blank');
    await page.goto(ui.url + hash);
  };
  const openKey = (bucket: string, key: string, more = '') =>
    open(`#keys?bucket=${bucket}&key=${Buffer.from(key).toString('base64url')}${more}`);
  const save = async (name = 'Save'): Promise<void> => {
    await button(name).click();
    await shows(/^Saved\./);
    await editor.waitFor({ state: 'detached' });
  };
  /** The console applies the next write, but the page gets no response. */
  const loseResponse = () => page.route('**/write', (route) => route.fetch().then(() => route.abort()), { times: 1 });

  await t.test('a field that another client changes or deletes during an edit is shown beside the draft', async (t) => {
    await client.put('map', 'anna', 'Oslo', { field: 'city' });
    await openKey('map', 'anna');
    await button('Edit city').click();
    await editor.fill('Bergen');
    await client.put('map', 'anna', 'Paris', { field: 'city' });
    await client.incr('map', 'anna', 7, { field: 'visits' });
    await button('Remove visits').waitFor();
    await button('Save').click();
    await showsBoth('Paris', 'Bergen');
    t.equal(await stored('map', 'anna', 'city'), 'Paris');
    await client.delete('map', 'anna');
    await shows('This key does not exist');
    await button('Save yours').click();
    await showsBoth('No value', 'Bergen');
    await save('Save yours');
    t.equal(await stored('map', 'anna'), '{"city":"Bergen"}');
  });

  await t.test('a new key or field that exists is not written', async (t) => {
    await input('New field').fill('city');
    await editor.fill('Rome');
    await button('Add').click();
    await shows('This field already exists');
    await showsBoth('Bergen', 'Rome');
    await button('Keep theirs').click();
    for (const bucket of ['default', 'ordered', 'siblings', 'newest']) await client.put(bucket, 'anna', 'theirs');
    await client.incr('counter', 'anna', 41);
    await client.add('set', 'anna', 'theirs');
    await client.enable('flag', 'anna');
    for (const [bucket, inputs, yours] of [
      ...['default', 'ordered', 'siblings', 'newest'].map((name) => [name, { Value: 'mine' }, 'mine'] as const),
      ['counter', { Count: '5' }, 'Add 5'],
      ['set', { 'First member': 'mine' }, 'Add mine'],
      ['flag', {}, 'on'],
      ['map', { 'New field': 'zip', Value: 'mine' }, 'mine'],
    ] as const) {
      const before = await stored(bucket, 'anna');
      await open(`#keys?bucket=${bucket}&new=yes`);
      for (const [label, text] of Object.entries({ Key: 'anna', ...inputs })) await input(label).fill(text);
      await button('Save').click();
      await shows('This key already exists');
      await showsBoth(/theirs|41|true|Bergen/, yours);
      t.equal(await stored(bucket, 'anna'), before, bucket);
    }
    await save('Save yours');
    t.equal(await stored('map', 'anna'), '{"city":"Bergen","zip":"mine"}');
  });

  await t.test('a long value whose end has changed is not replaced', async (t) => {
    const long = 'x'.repeat(70_000);
    await client.put('newest', 'long', `${long}a`);
    await openKey('newest', 'long');
    await button('Replace').click();
    await input('Value').setInputFiles({ name: 'file', mimeType: 'text/plain', buffer: Buffer.from('mine') });
    await client.put('newest', 'long', `${long}b`);
    await button('Save').click();
    await showsBoth('Download all of it', 'mine');
    t.equal((await stored('newest', 'long'))?.at(-1), 'b');
  });

  await t.test('a key that changes while the dialog of Delete is open is not deleted', async (t) => {
    const key = 'two  spaces ';
    for (const [bucket, write] of [
      ...['default', 'ordered', 'siblings', 'newest'].map(
        (name) => [name, (text: string) => client.put(name, key, text)] as const,
      ),
      ['counter', (text: string) => client.incr('counter', key, Number(text))],
      ['set', (text: string) => client.add('set', key, text)],
      ['map', (text: string) => client.put('map', key, text, { field: 'f' })],
    ] as const) {
      await write('0');
      await openKey(bucket, key);
      await button('Delete ...').click();
      await write('777');
      await page.locator('.detail').getByText('777').waitFor();
      await page
        .getByRole('dialog')
        .getByRole('textbox')
        .fill(await page.locator('dialog code').innerText());
      await button('Delete').click();
      await showsBoth('777', 'Delete the key');
      t.match(await stored(bucket, key), '777', bucket);
      await button('Delete anyway').click();
      await shows('Choose a key');
      t.equal(await stored(bucket, key), undefined, bucket);
    }
  });

  await t.test(
    'a version is restored after its key has expired or was deleted, but not over an unseen value',
    async (t) => {
      await client.put('kept', 'code', 'first');
      await client.put('kept', 'code', 'second', { ttlMs: hourMs });
      await openKey('kept', 'code');
      await button('Versions').click();
      await page.getByRole('button', { name: 'first' }).click();
      await client.touch('kept', 'code', 1);
      await shows('This key does not exist');
      await save('Restore this version');
      t.same([await stored('kept', 'code'), (await client.get('kept', 'code'))?.expiresAtMs], ['first', undefined]);

      await client.delete('kept', 'code');
      await open('#keys?bucket=kept');
      await page.getByRole('searchbox').fill('code');
      await page.getByRole('link', { name: 'even if it is deleted' }).click();
      await page.getByRole('button', { name: 'first' }).first().click();
      await client.put('kept', 'code', 'third');
      await page.getByRole('button', { name: 'third' }).waitFor();
      await button('Restore this version').click();
      await showsBoth('third', 'Restore revision');
      t.equal(await stored('kept', 'code'), 'third');
      await save('Save yours');
      t.equal(await stored('kept', 'code'), 'first');
    },
  );

  await t.test('a double click, or a second attempt after a lost response, counts once', async (t) => {
    const twice = async (name: string): Promise<void> => {
      await loseResponse();
      await button(name).click();
      await shows('It is safe to try again');
      await button(name).click();
      await shows('Saved once');
    };
    await open('#keys?bucket=counter&new=yes');
    await input('Key').fill('hits');
    await input('Count').fill('5');
    await button('Save').dblclick();
    await shows('Saved once');
    await page.locator('.total', { hasText: /^5$/ }).waitFor();
    await button('Add').dblclick({ delay: 100 });
    await page.locator('.total', { hasText: /^6$/ }).waitFor();
    await twice('Add');
    t.equal(await stored('counter', 'hits'), '7');
    await save('Add');
    t.equal(await stored('counter', 'hits'), '8');
    for (const bucket of ['default', 'ordered', 'siblings', 'newest']) {
      await openKey(bucket, 'anna');
      await button('Edit').click();
      await editor.fill('once');
      await twice('Save');
      t.equal(await stored(bucket, 'anna'), 'once');
    }
    t.equal((await client.history('ordered', 'anna'))?.versions.length, 2);
  });

  await t.test('a deletion whose response was lost does not stand for that of a later value', async (t) => {
    const remove = async (): Promise<void> => {
      await button('Delete ...').click();
      await page.getByRole('dialog').getByRole('textbox').fill('beat');
      await button('Delete').click();
    };
    await client.put('default', 'beat', 'first');
    await openKey('default', 'beat');
    await loseResponse();
    await remove();
    await shows('It is safe to try again');
    await client.put('default', 'beat', 'second');
    await page.locator('.detail').getByText('second').waitFor();
    await remove();
    await shows('Choose a key');
    t.equal(await stored('default', 'beat'), undefined);
  });

  await t.test("a new bucket's name is not lost without a question, also by the browser's Back", async (t) => {
    await open('#locks');
    await link('Buckets').click();
    await input('Bucket name').fill('draft');
    await page.evaluate('history.back()');
    await button('Keep editing').click();
    t.equal(await input('Bucket name').inputValue(), 'draft');
  });

  await t.test('a draft is not lost without a question', async (t) => {
    await client.put('default', 'bob', 'b');
    await openKey('default', 'anna');
    await button('Edit').click();
    await editor.press('Escape');
    await button('Edit').click();
    await editor.fill('draft');
    const url = page.url();
    for (const leave of [
      () => editor.press('Escape'),
      () => button('Cancel').click(),
      () => page.getByRole('searchbox').fill('b'),
      () => link('bob b').click(),
      () => link('New key').click(),
      () => input('Bucket').selectOption('kept'),
      () => link('Locks').click(),
    ]) {
      await leave();
      await button('Keep editing').click();
      await page.waitForURL(url);
      t.equal(await editor.inputValue(), 'draft', String(leave));
    }
    t.same([await page.getByRole('searchbox').inputValue(), await input('Bucket').inputValue()], ['', 'default']);
    await link('Tree').click();
    await link('bob').click();
    await button('Discard').click();
    await page.getByRole('heading', { name: 'bob' }).waitFor();

    browserDialogs.length = 0;
    await openKey('set', 'anna');
    t.same(browserDialogs, [], 'a page without a draft is left without a question');
    await input('New member').pressSequentially('draft');
    await open('#buckets?bucket=kept');
    t.same(browserDialogs, ['beforeunload']);
    await input('history').fill('9');
    await link('Keys').click();
    await button('Keep editing').click();
  });

  await t.test("a setting is not saved over another operator's change", async (t) => {
    await client.admin.manage({ op: 'configureBucket', name: 'kept', history: 20 });
    await button('Save settings').click();
    await shows('nothing was saved: history has been changed to 20');
    await shows('history has been changed from 5 to 20');
    await input('history').fill('30');
    await button('Keep yours').click();
    await button('Save settings').click();
    await shows(/^Saved$/);
    t.match((await kvctl([...targetArgs, 'bucket', 'config', 'kept'])).stdout.toString(), /^history +30$/m);
  });

  await t.test('an edit of a field keeps its line endings, its bytes and its TTL', async (t) => {
    await client.put('map', 'note', 'a\r\nb', { field: 'text', ttlMs: hourMs });
    await client.put('map', 'note', Buffer.of(0xff), { field: 'bytes' });
    const expiry = async () => (await client.get('map', 'note', { field: 'text' }))?.expiresAtMs;
    const expiresAtMs = await expiry();
    await openKey('map', 'note');
    for (const [field, text] of [
      ['text', 'c'],
      ['bytes', '00'],
    ] as const) {
      await button(`Edit ${field}`).click();
      await editor.press('Control+End');
      await editor.pressSequentially(text);
      await save();
    }
    t.same([await stored('map', 'note', 'text'), await stored('map', 'note', 'bytes')], ['a\r\nbc', '\xff\x00']);
    t.equal(await expiry(), expiresAtMs);
  });

  await t.test('the open key is current, whether or not a live list has it', async (t) => {
    const start = 'x'.repeat(200);
    for (const list of ['', '&prefix=elsewhere', '&tree=/']) {
      await client.put('newest', 'text', `${start}old`);
      await openKey('newest', 'text', list);
      await shows(`${start}old`);
      await client.put('newest', 'text', `${start}new`);
      await t.resolves(shows(`${start}new`));
    }
  });

  await t.test('a set of 6,000 members is searched and changed, and stays current', async (t) => {
    const members = Array.from({ length: 6000 }, (_, at) => `member-${10_000 + at}`);
    await client.edit('set', 'large', [{ op: 'add', members }]);
    await openKey('set', 'large');
    await shows('200 of 6,000 members');
    await input('Find a member').fill('1599');
    await save('Remove member-15999');
    await input('New member').fill('mine-1599');
    await save('Add');
    await client.edit('set', 'large', [
      { op: 'remove', members: ['member-15998'] },
      { op: 'add', members: ['theirs-15998'] },
    ]);
    await button('Remove theirs-15998').waitFor();
    t.equal(await button('Remove member-15998').count(), 0);
    const found = (await client.members('set', 'large')).members.map(String);
    t.same([found.length, found.includes('member-15999'), found.includes('mine-1599')], [6000, false, true]);
  });

  await t.test('the last of many fields is reached, and a flag is switched', async (t) => {
    await client.edit(
      'map',
      'wide',
      Array.from({ length: 250 }, (_, at) => ({ op: 'enable', field: `f${1000 + at}` })),
    );
    await openKey('map', 'wide');
    await button('Show more fields').click();
    await save('Remove f1249');
    t.same([await stored('map', 'wide', 'f1248'), await stored('map', 'wide', 'f1249')], ['true', undefined]);
    await openKey('flag', 'anna');
    for (const [from, to, text] of [
      ['on', 'off', 'false'],
      ['off', 'on', 'true'],
    ] as const) {
      await input(from).click();
      await input(to).waitFor();
      t.equal(await stored('flag', 'anna'), text);
    }
  });

  await t.test('in a partition a write says that it missed its quorum, and both sides keep their bytes', async (t) => {
    const routes = mesh.pathsOf('s1').filter(({ kind }) => kind === 'route');
    await client.put('siblings', 'cart', 'base', { writeQuorum: 3 });
    await client.put('newest', 'cart', 'base', { writeQuorum: 3 });
    await openKey('siblings', 'cart');
    await button('Edit').click();
    await Promise.all(routes.map((route) => route.refuse()));
    await client.put('siblings', 'cart', Buffer.of(0, 0xff));
    await client.put('newest', 'cart', 'majority');
    await editor.fill('mine');
    await button('Save').click();
    await shows('The write missed its quorum: it is on 1 node');
    await editor.waitFor({ state: 'detached' });

    await input('Bucket').selectOption('newest');
    await link('cart base').click();
    await shows('may be stale');
    await button('Edit').click();
    await editor.fill('minority');
    await button('Save').click();
    await shows("a majority of the key's replicas cannot be read");
    await mesh.healPaths();
    await link('cart majority').waitFor();
    await button('Save').click();
    await showsBoth('majority', 'minority');
    t.equal(await stored('newest', 'cart'), 'majority');

    await openKey('siblings', 'cart');
    await page.locator('.facts', { hasText: '2 siblings' }).waitFor();
    await button('Edit').click();
    await save();
    t.match(await stored('siblings', 'cart'), new RegExp(`^(${['mine\x00\xff', '\x00\xffmine'].join('|')})$`));
    await client.put('siblings', 'cart', 'a\r\nb', { context: '', writeQuorum: 3 });
    await page
      .getByRole('article')
      .filter({ hasText: /^a\s+b/ })
      .getByRole('button')
      .click();
    await shows(/^Saved\./);
    const { value, siblings } = (await client.get('siblings', 'cart')) ?? {};
    t.same([String(value), siblings], ['a\r\nb', undefined]);
  });

  t.same(errors, []);
}

if (executablePath === undefined)
  t.pass('no Chromium here', { skip: 'it takes a chromium on the PATH, or at CHROME_BIN' });
else await test();
