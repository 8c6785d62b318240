/**
 * Goal: the example in docs/examples/shop works as its README says. Method: it is copied out of the checkout and gets
 * the packed store. It is compiled, tested and bundled by its own scripts. Then the bundle, away from any node_modules,
 * sells an article on a secured cluster.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { copyFileSync, cpSync, readFileSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { createInterface } from 'node:readline';
import t, { type Test } from '#tap';
import { packageRoot } from '../../../../src/base/index.js';
import { install, npm, readJson, runCommand } from '../../../support/deployment/installed.js';
import { freePort } from '../../../support/free-port.js';
import { inDirectory } from '../../../support/temporary-directory.js';

const example = join(packageRoot(), 'docs', 'examples', 'shop');
const { version } = readJson<{ version: string }>(join(packageRoot(), 'package.json'));

/** Runs a command that must succeed, and returns its output. */
async function outputOf(cwd: string, command: string, ...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await runCommand(cwd, command, ...args);
  if (code !== 0) throw new Error(`${command} ${args.join(' ')} ended with ${code}:\n${stdout}${stderr}`);
  return stdout;
}

/** Starts a command of the bundle that keeps running, and returns its first line. */
async function firstLineOf(t: Test, bundle: string, command: string, config: string): Promise<string> {
  const child = spawn(process.execPath, [bundle, command, config], {
    env: { ...process.env, PORT: '0' },
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  const exited = once(child, 'exit');
  t.teardown(async () => {
    child.kill();
    await exited;
  });
  for await (const line of createInterface(child.stdout)) return line;
  throw new Error(`${command} ended without output`);
}

async function checkBundle(t: Test, shop: string, bundle: string): Promise<void> {
  const kvctl = (...args: string[]) => outputOf(shop, join(shop, 'node_modules', '.bin', 'kvctl'), ...args);
  const login = join(shop, 'keys', 'app-shop.config.json');
  const init = /^npx kvctl (init .*)$/m.exec(readFileSync(join(shop, 'README.md'), 'utf8'))?.[1] ?? '';
  await kvctl(...init.split(' '), '--port', String(await freePort()));
  try {
    await kvctl('up', '--secure', 'keys');
    await outputOf(shop, process.execPath, bundle, 'setup', 'keys/admin.config.json');
    await kvctl('-c', login, '-b', 'stock', 'put', 'tea', '{"available":5,"sold":0}');
    await t.test('the bundle sells and ships', async (t) => {
      const url = await firstLineOf(t, bundle, 'serve', login);
      const post = async (path: string, body: unknown, headers = {}) => {
        const response = await fetch(url + path, { method: 'POST', body: JSON.stringify(body), headers });
        return (await response.json()) as Record<string, unknown>;
      };
      const anna = { email: 'anna@example.org', password: 'secret' };
      await post('/users', anna);
      t.same(await post('/users', anna), { error: 'this e-mail address is taken' }, 'setup created the index');
      const headers = { Authorization: `Bearer ${(await post('/sessions', anna)).token}`, 'Idempotency-Key': '1' };
      t.same(await post('/cart', { sku: 'tea', quantity: 2 }, headers), { tea: 2 });
      const { id } = await post('/orders', {}, headers);
      t.equal(await outputOf(shop, process.execPath, bundle, 'report', login), 'tea: 3 available, 2 sold\n');
      t.equal(await firstLineOf(t, bundle, 'work', login), `shipping ${id}`);
    });
  } finally {
    await kvctl('down');
  }
}

/** The documents' test cannot compile this example, since Vitest is not installed. Its calls of the store are checked here. */
async function checkVitestExample(shop: string): Promise<void> {
  const page = readFileSync(join(packageRoot(), 'docs', 'recipes.md'), 'utf8');
  const [code] = /^\/\/ visits\.test\.ts$[^`]+/m.exec(page) ?? [];
  if (code === undefined) throw new Error('the page has no example for Vitest');
  writeFileSync(join(shop, 'test', 'visits.test.ts'), code);
  writeFileSync(join(shop, 'test', 'vitest.d.ts'), "declare module 'vitest';");
  await outputOf(shop, 'npm', 'run', 'build');
}

t.test('the shop installs, compiles, passes its tests, and runs as a bundle', (t) =>
  inDirectory('shop', async (directory) => {
    const shop = join(directory, 'shop');
    const generated = ['node_modules', 'dist', 'keys', '.ringraft', 'package-lock.json'];
    cpSync(example, shop, { recursive: true, filter: (path) => !generated.includes(basename(path)) });
    await npm(packageRoot(), 'run', 'pack', '--', directory);
    await install(shop, join(directory, `ringraft-${version}.tgz`));

    const report = await outputOf(shop, 'npm', 'test');
    const count = readFileSync(join(shop, 'test', 'shop.test.ts'), 'utf8').match(/^test\(/gm)?.length;
    t.match(report, new RegExp(` pass ${count}\n`), 'it compiles strictly, and all its tests ran');

    await npm(shop, 'run', 'bundle');
    const bundle = join(directory, 'shop.mjs');
    copyFileSync(join(shop, 'dist', 'shop.mjs'), bundle);
    await checkBundle(t, shop, bundle);
    await checkVitestExample(shop);
  }),
);
