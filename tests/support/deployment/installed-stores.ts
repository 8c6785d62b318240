/** Checks of the installed entry points for Keyv and express-session, and of publishing a package. */
import { once } from 'node:events';
import { symlinkSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import type { Test } from 'tap';
import { packageRoot } from '../../../src/base/index.js';
import { runCommand } from './installed.js';

const program = (name: string): string => `import session = require('express-session');
import { Keyv } from 'keyv';
import { connect } from '${name}';
import { RingraftStore } from '${name}/express-session';
import { KeyvRingraft } from '${name}/keyv';
import { Kvm } from '${name}/kv';

async function main(client: ReturnType<typeof connect>): Promise<void> {
  const keyv = new Keyv<number>(new KeyvRingraft(client));
  await keyv.set('apples', 2);
  const store: session.Store = new RingraftStore({ client });
  await new Promise((resolve) => store.set('id', { cookie: new session.Cookie() }, resolve));
  const length = await new Promise((resolve) => store.length?.((_, count) => resolve(count)));
  console.log(await keyv.get('apples'), length, store instanceof session.Store, typeof Kvm);
  await (await client).close();
}
void main(connect({ servers: process.argv[2] as string }));
`;

/** Checks that both stores have types and work, as an ES module and as CommonJS. The directory must have Node's types. */
export async function checkStores(t: Test, directory: string, name: string, server: string): Promise<void> {
  for (const library of ['keyv', 'express-session', '@types/express-session'])
    symlinkSync(join(packageRoot(), 'node_modules', library), join(directory, 'node_modules', library));
  const files = ['stores.mts', 'stores.cts'];
  for (const file of files) writeFileSync(join(directory, file), program(name));
  // With node16, CommonJS cannot import the types of an ES module.
  const compilerOptions = { module: 'node16', target: 'es2022', strict: true, skipLibCheck: false };
  writeFileSync(join(directory, 'tsconfig.json'), JSON.stringify({ compilerOptions, files }));
  const node = (...args: string[]) => runCommand(directory, process.execPath, ...args);
  const compiled = await node(join(packageRoot(), 'node_modules', 'typescript', 'bin', 'tsc'), '-p', directory);
  t.equal(compiled.code, 0, `${name} has types for import and require: ${compiled.stdout}`);
  for (const args of [['stores.mjs'], ['stores.cjs'], ['--no-experimental-require-module', 'stores.cjs']]) {
    const { stdout, stderr } = await node(...args, server);
    t.equal(stdout, '2 1 true function\n', `the stores of ${name} work in ${args.join(' ')}: ${stderr}`);
  }
}

/** npm warns if it has no login and looks for earlier versions, so it gets an empty registry on the loopback address. */
export async function checkPublishing(t: Test, directory: string, tarball: string): Promise<void> {
  const registry = createServer((_, response) => response.writeHead(404).end('{}')).listen(0, '127.0.0.1');
  try {
    await once(registry, 'listening');
    const address = `//127.0.0.1:${(registry.address() as AddressInfo).port}/`;
    const login = [`--registry=http:${address}`, `--${address}:_authToken=unused`, '--noproxy=127.0.0.1'];
    // npm refuses a prerelease without a tag.
    const tag = /\d-[^/]*$/.test(tarball) ? ['--tag=next'] : [];
    const args = ['publish', tarball, '--dry-run', '--loglevel=warn', ...login, ...tag];
    const { code, stderr } = await runCommand(directory, 'npm', ...args);
    t.same({ code, stderr }, { code: 0, stderr: '' }, `npm would publish ${tarball} without a warning`);
  } finally {
    registry.close().closeAllConnections();
  }
}
