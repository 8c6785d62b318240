/**
 * Goal: kvctl and kvd are a few files each, run from any directory, and need only the packages that cannot be bundled.
 */
import { execFileSync, spawnSync } from 'node:child_process';
import { mkdtempSync, readdirSync, readFileSync, rmSync, symlinkSync } from 'node:fs';
import { builtinModules } from 'node:module';
import { tmpdir } from 'node:os';
import { dirname, join, relative } from 'node:path';
import test from '#ava';
import { packageRoot } from '../../src/base/index.js';

const directory = join(packageRoot(), 'dist', 'bin');
const s3Directory = join(packageRoot(), 'dist', 's3');
/** These packages load files from their own directory: a native build, or the code of a worker thread. */
const packages = ['pino', 'snappy'];
const { version, engines } = JSON.parse(readFileSync(join(packageRoot(), 'package.json'), 'utf8')) as {
  version: string;
  engines: { node: string };
};

type Imports = { readonly eager: readonly string[]; readonly late: readonly string[] };

function importsOf(path: string): Imports {
  // esbuild continues long strings on the next line.
  const text = readFileSync(path, 'utf8').replaceAll('\\\n', '');
  const of = (pattern: RegExp): readonly string[] => [...text.matchAll(pattern)].map(([, target]) => target as string);
  const eager = of(/(?:^|[;}])(?:import|(?:import|export)\b[\w$\s{},*]*\bfrom)\s*"([^"]+)"/gm);
  // The launcher of kvctl names its CommonJS bundle by a URL. A message of the AWS SDK quotes a `require` in brackets.
  const late = of(
    path.endsWith('.cjs')
      ? /(?<!\[)\brequire\(\s*"([^"]+)"\s*\)/g
      : /\b(?:import|new URL)\(\s*"([^"]+)"\s*(?:\)|,\s*import)/g,
  );
  return { eager, late };
}

/** The files and packages that a program loads. `isLateWanted` includes dynamic imports. */
function loadedBy(name: string, isLateWanted: boolean): { files: ReadonlySet<string>; packages: ReadonlySet<string> } {
  const files = new Set([join(directory, name)]);
  const packages = new Set<string>();
  for (const path of files) {
    const { eager, late } = importsOf(path);
    // The entry point of kvd always imports the program, after it has installed a signal handler.
    const followsLate = isLateWanted || path === join(directory, 'kvd.js');
    for (const target of [...eager, ...(followsLate ? late : [])]) {
      if (target.startsWith('.')) files.add(join(dirname(path), target));
      else if (!target.startsWith('node:') && !builtinModules.includes(target)) packages.add(target);
    }
  }
  return { files, packages };
}

test('kvctl needs no package at all', (t) => {
  t.deepEqual([...loadedBy('kvctl.js', true).packages], []);
});

test('kvd needs only packages that cannot be bundled', (t) => {
  const found = loadedBy('kvd.js', true).packages;
  t.true(found.size > 0);
  t.deepEqual(
    [...found].filter((name) => !packages.includes(name)),
    [],
  );
});

test('kvctl and kvd each load only a few files at startup', (t) => {
  for (const name of ['kvctl.js', 'kvd.js']) {
    const { size } = loadedBy(name, name === 'kvctl.js').files;
    t.true(size > 1 && size <= 30, `${name} loads ${size} files`);
  }
});

test('kvctl loads the AWS SDK only on demand', (t) => {
  const report = `process.on('exit', () => console.log(Object.keys(require.cache).filter((path) => path.includes('/s3/'))))`;
  const program = `${report}; process.argv = ['node', 'kvctl', 'backup', 'ls', '--help']; import(${JSON.stringify(join(directory, 'kvctl.js'))})`;
  t.regex(execFileSync(process.execPath, ['-e', program], { encoding: 'utf8' }), /kvctl backup ls.*\n\[\]\n$/s);
  t.true(loadedBy('kvctl.js', true).files.has(join(s3Directory, 'sdk.cjs')));
  // The licences name every package that has code in a bundle.
  t.regex(readFileSync(join(s3Directory, 'LICENSES.txt'), 'utf8'), /^@aws-sdk\//m);
  t.notRegex(readFileSync(join(directory, 'LICENSES.txt'), 'utf8'), /^@(aws-sdk|smithy)\//m);
});

test('kvd loads the OpenTelemetry SDK only on demand', (t) => {
  const hasSdk = (isLateWanted: boolean): boolean =>
    [...loadedBy('kvd.js', isLateWanted).files].some((path) =>
      readFileSync(path, 'utf8').includes('OTEL_RESOURCE_ATTRIBUTES'),
    );
  t.deepEqual([hasSdk(false), hasSdk(true)], [false, true]);
});

test("the programs leave out OpenTelemetry's metrics, logs and host detector, and Prometheus's collectors", (t) => {
  const files = ['kvd.js', 'kvctl.js'].flatMap((name) => [...loadedBy(name, true).files]);
  const code = files.map((path) => readFileSync(path, 'utf8')).join();
  t.deepEqual(
    ['PeriodicExportingMetricReader', 'BatchLogRecordProcessor', 'getMachineId', 'process_cpu_seconds_total'].filter(
      (name) => code.includes(name),
    ),
    [],
  );
});

test('ringraft/kv shares the API client with the library, and loads no other code of a store at startup', (t) => {
  const filesWith = (entry: string, name: string): readonly string[] =>
    [...loadedBy(`../lib/${entry}.js`, false).files].filter((path) => readFileSync(path, 'utf8').includes(name));
  t.is(filesWith('kv', 'ReachabilityProbe').length, 1);
  t.deepEqual(filesWith('kv', 'ReachabilityProbe'), filesWith('index', 'ReachabilityProbe'));
  t.deepEqual(filesWith('kv', 'KeptLease'), []);
});

test('no file of an earlier bundle remains', (t) => {
  const programs = ['kvctl.js', 'kvd.js', 'job-reaper.js', 'fault-server.js', 'test-supervisor.js'];
  const wanted = new Set([
    ...programs.flatMap((name) => [...loadedBy(name, true).files]),
    join(directory, 'LICENSES.txt'),
    join(s3Directory, 'LICENSES.txt'),
  ]);
  const there = [directory, s3Directory]
    .flatMap((path) => readdirSync(path, { recursive: true, withFileTypes: true }))
    .filter((entry) => entry.isFile());
  t.deepEqual(
    there.map((entry) => relative(directory, join(entry.parentPath, entry.name))).sort(),
    [...wanted].map((path) => relative(directory, path)).sort(),
  );
});

test('both programs run through a symlink in another directory', (t) => {
  const elsewhere = mkdtempSync(join(tmpdir(), 'ringraft-bundles-'));
  t.teardown(() => rmSync(elsewhere, { recursive: true, force: true }));
  for (const name of ['kvctl', 'kvd']) {
    const link = join(elsewhere, name);
    symlinkSync(join(directory, `${name}.js`), link);
    t.is(execFileSync(link, ['--version'], { cwd: elsewhere, encoding: 'utf8' }).trim(), version);
  }
});

test('require and import share one copy of the library, and an uncaught error prints one statement of it', (t) => {
  const program = `import('ringraft').then(({ text }) => text === require('ringraft').text && text.encode(1))`;
  const { stderr } = spawnSync(process.execPath, ['-e', program], { cwd: packageRoot(), encoding: 'utf8' });
  t.regex(stderr, /^ +throw new RingraftError\("BAD_REQUEST", .*\);$/m);
});

test('on an older Node.js, kvctl and kvd refuse to start, and the library warns', (t) => {
  const pretendOld = "--import=data:text/javascript,Object.defineProperty(process.versions,'node',{value:'26.9.0'})";
  const run = (...args: string[]) => spawnSync(process.execPath, [pretendOld, ...args], { encoding: 'utf8' });
  const problem = new RegExp(
    `Ringraft requires Node.js ${engines.node.slice('>='.length)} or newer, and this is 26.9.0`,
  );
  for (const program of ['kvctl.js', 'kvd.js']) {
    const { status, stderr } = run(join(directory, program), '--version');
    t.is(status, 2, program);
    t.regex(stderr, problem);
  }
  const library = JSON.stringify(join(directory, '..', 'lib', 'index.js'));
  t.regex(run('-e', `require(${library}).connect('none://').catch(() => {})`).stderr, problem);
});

test('on a build of Node.js without Temporal, kvctl names the cause, and kvd starts', (t) => {
  const run = (program: string) =>
    spawnSync(process.execPath, ['--no-harmony-temporal', join(directory, program), '--version'], { encoding: 'utf8' });
  const { status, stderr } = run('kvctl.js');
  t.is(status, 2);
  t.regex(stderr, /^kvctl: this build of Node\.js has no Temporal/);
  t.is(run('kvd.js').status, 0);
});
