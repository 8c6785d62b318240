/**
 * Goal: the set-up works on servers and in images, and repeats only the steps whose input has changed.
 * Method: the real script, npm and esbuild in a small checkout, whose dependencies are local and whose build scripts are empty.
 */
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import {
  chmodSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { readdir } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import t from '#tap';
import { packageRoot } from '../../src/base/index.js';

const checkout = mkdtempSync(join(tmpdir(), 'ringraft set-up '));
t.teardown(() => rmSync(checkout, { recursive: true }));

function write(path: string, text: string): void {
  mkdirSync(dirname(join(checkout, path)), { recursive: true });
  writeFileSync(join(checkout, path), text);
}

function run(command: string, args: readonly string[], variables: object = {}) {
  // `npm test` passes on the location of this project in its variables.
  const inherited = Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith('npm_')));
  const env = { ...inherited, npm_config_offline: 'true', npm_config_update_notifier: 'false', ...variables };
  const { status, stderr } = spawnSync(command, args, { cwd: checkout, env, encoding: 'utf8', timeout: 120_000 });
  return { status, stderr };
}

const setUp = (variables: object = {}) => run(process.execPath, ['scripts/bootstrap.mjs', '--tests'], variables);

for (const name of await readdir(join(packageRoot(), 'scripts', 'build'))) write(`scripts/build/${name}`, '');
write('tsconfig.json', '{}');
for (const path of ['bootstrap', 'prepare', 'run', 'build/shipped-links'].map((name) => `scripts/${name}.mjs`))
  write(path, readFileSync(join(packageRoot(), path), 'utf8'));
write('tools/typescript/package.json', '{"name":"typescript","version":"1.0.0"}');
write('tools/typescript/bin/tsc', '');
write('src/protocol/proto/kv.proto', '');
write('tools/esbuild/package.json', '{"name":"esbuild","version":"1.0.0","type":"module","main":"index.js"}');
write('tools/esbuild/index.js', `export * from '${import.meta.resolve('esbuild')}';`);
write(
  'package.json',
  '{"type":"module","engines":{"node":">=26.14"},"files":[],"devDependencies":{"typescript":"file:tools/typescript","esbuild":"file:tools/esbuild"}}',
);
for (const path of ['src/index.ts', 'tests/one.ts', 'tests/two.ts']) write(path, 'export const value: number = 1;');
run('npm', ['install', '--package-lock-only', '--no-audit']);

t.test('a version of Node below that of package.json is refused before anything is installed', async (t) => {
  const NODE_OPTIONS = "--import=data:text/javascript,Object.defineProperty(process.versions,'node',{value:'26.9.0'})";
  t.same(setUp({ NODE_OPTIONS }), { status: 1, stderr: 'Ringraft needs Node 26.14 or newer; this is 26.9.0.\n' });
});

t.test('development dependencies are installed in production, and again after they were pruned', async (t) => {
  const compiler = join(checkout, 'node_modules', 'typescript');
  t.match(setUp({ NODE_ENV: 'production' }), { status: 0, stderr: /Installing.*Bundling.*Compiling tests/s });
  rmSync(compiler);
  t.same(setUp({ npm_config_omit: 'dev' }), { status: 0, stderr: 'Installing dependencies ...\n' });
  t.ok(existsSync(compiler));
});

t.test('a change of a test does not rebuild the product, and a removed test leaves no output', async (t) => {
  write('tests/one.ts', 'export const value: number = 2;');
  rmSync(join(checkout, 'tests', 'two.ts'));
  t.same(setUp(), { status: 0, stderr: 'Compiling tests ...\n' });
  t.match(readFileSync(join(checkout, 'dist', 'tests', 'one.js'), 'utf8'), 'value = 2');
  t.notOk(existsSync(join(checkout, 'dist', 'tests', 'two.js')));
  write('src/index.ts', 'export const value: number = 2;');
  t.match(setUp(), { status: 0, stderr: /Bundling.*Gathering types \.\.\.\n$/s });
});

t.test('unit tests and simulations need only compiled code, and find no outdated bundle', async (t) => {
  for (const path of ['simulation/main', 'harness/runner/main']) write(`tests/${path}.ts`, '');
  // This stands for nats-server.
  write('src/tools/local-cluster/nats-server.ts', "export const natsServerPath = () => 'nats-server';");
  const stepsOf = (...args: string[]) =>
    run(process.execPath, ['scripts/run.mjs', ...args]).stderr.match(/.+(?= \.\.\.)/g);
  const stepsOfTests = (...targets: string[]) => stepsOf('harness/runner/main', ...targets);
  t.match(setUp(), { status: 0 });
  write('dist/bin/kvd.js', '');
  t.equal(stepsOfTests('unit'), null);
  t.ok(existsSync(join(checkout, 'dist', 'bin')));

  write('src/index.ts', 'export const value: number = 4;');
  t.same(stepsOfTests('--no-skips', 'tests/unit/a.test.ts', 'simulation'), ['Compiling src']);
  t.match(readFileSync(join(checkout, 'dist', 'src', 'index.js'), 'utf8'), 'value = 4');
  t.notOk(existsSync(join(checkout, 'dist', 'bin')));
  t.equal(stepsOf('simulation/main'), null);
  t.same(stepsOfTests('unit', 'system/data'), ['Bundling']);
  t.same(stepsOfTests(), ['Writing types', 'Gathering types']);

  write('src/page.css', '');
  t.same(stepsOfTests('packaging'), ['Bundling', 'Writing types', 'Gathering types']);
  write('src/protocol/proto/kv.proto', 'syntax = "proto3";');
  t.same(stepsOfTests('unit'), ['Generating messages']);
});

t.test('the messages are generated again after another build has emptied dist', async (t) => {
  rmSync(join(checkout, 'dist'), { recursive: true });
  t.match(setUp(), { status: 0, stderr: /^Generating messages/ });
});

t.test('building the product does not build its tests', async (t) => {
  rmSync(join(checkout, 'dist'), { recursive: true });
  for (const script of ['scripts/prepare.mjs', 'scripts/bootstrap.mjs'])
    t.match(run(process.execPath, [script]), { status: 0 });
  t.same([existsSync(join(checkout, 'dist')), existsSync(join(checkout, 'dist', 'tests'))], [true, false]);
});

t.test('without development dependencies, only an install that would leave no kvctl fails', async (t) => {
  const [modules, hidden] = [join(checkout, 'node_modules'), join(checkout, 'hidden')];
  renameSync(modules, hidden);
  t.teardown(() => renameSync(hidden, modules));
  const prepare = (variables: object) => run(process.execPath, ['scripts/prepare.mjs'], variables);
  t.match(prepare({ npm_config_omit: 'dev' }), { status: 0, stderr: /^Not built/ });
  t.match(prepare({ npm_config_global: 'true' }), { status: 1, stderr: /^Cannot build kvctl.*npm run pack/s });
  write('dist/bin/kvctl.js', '');
  t.match(prepare({ npm_config_global: 'true' }), { status: 0 });
});

t.test('for npm start, a slow step repeats its line', async (t) => {
  const untilSeen = "const timer = setInterval(() => existsSync('seen') && clearInterval(timer), 20);";
  write('scripts/build/bundle.mjs', `import { existsSync } from 'node:fs'; ${untilSeen}`);
  write('start.mjs', "await (await import('./scripts/bootstrap.mjs')).bootstrap({ showsProgress: true });");
  const child = spawn(process.execPath, ['start.mjs'], { cwd: checkout });
  let printed = '';
  child.stderr.on('data', (text) => {
    printed += text;
    if (/^Bundling \.\.\. \(\d+ s\)$/m.test(printed)) write('seen', '');
  });
  t.same(await once(child, 'close'), [0, null], printed);
});

t.test('a read-only checkout works if it is built, and says what to do if it is not', async (t) => {
  // Permissions do not hold for root.
  const asUser = [
    '--import',
    'data:text/javascript,if (process.getuid() === 0) process.setuid(65534)',
    'scripts/bootstrap.mjs',
  ];
  run('chmod', ['-R', 'a+rX', '.']);
  chmodSync(checkout, 0o555);
  t.teardown(() => chmodSync(checkout, 0o755));
  t.same(run(process.execPath, asUser), { status: 0, stderr: '' });
  write('src/index.ts', 'export const value: number = 3;');
  t.match(run(process.execPath, asUser), { status: 1, stderr: /^Cannot set up .*EACCES.*\nThe checkout is read-only/ });
});
