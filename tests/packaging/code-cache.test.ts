/**
 * Goal: kvctl reuses its compiled code, and never runs stale or foreign code from the cache. Method: the real launcher, in a
 * package whose bundle is a few lines.
 */
import { execFileSync } from 'node:child_process';
import { chmodSync, cpSync, existsSync, mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test from '#ava';
import { packageRoot } from '../../src/base/index.js';
import { inDirectory } from '../support/temporary-directory.js';

class Installation {
  readonly cache: string;

  constructor(private readonly home: string) {
    this.cache = join(home, '.cache', 'ringraft');
    mkdirSync(join(home, 'parts'));
    cpSync(join(packageRoot(), 'dist', 'bin', 'kvctl.js'), join(home, 'kvctl.mjs'));
    this.build('old');
  }

  build(text: string, exitCode = 0): void {
    const main = `async () => { console.log('${text}'); process.exitCode = ${exitCode}; }`;
    writeFileSync(join(this.home, 'parts', 'kvctl.cjs'), `module.exports.main = ${main};`);
  }

  run(command = 'get', env = {}): string {
    const options = { env: { HOME: this.home, ...env }, encoding: 'utf8' } as const;
    return execFileSync(process.execPath, [join(this.home, 'kvctl.mjs'), '-b', 'other', command], options).trim();
  }

  files(): string[] {
    return readdirSync(this.cache).map((name) => join(this.cache, name));
  }
}

const withInstallation = (work: (installation: Installation) => void): Promise<void> =>
  inDirectory('code-cache', async (home) => work(new Installation(home)));

test('a cache file is written once, and again if it is damaged or others can write to it', (t) =>
  withInstallation((kvctl) => {
    kvctl.run();
    const [file = ''] = kvctl.files();
    t.regex(file, /kvctl-get-/);
    const isRewritten = (): boolean => {
      const before = statSync(file).ino;
      t.is(kvctl.run(), 'old');
      return statSync(file).ino !== before;
    };
    t.false(isRewritten());
    writeFileSync(file, 'damaged');
    t.true(isRewritten());
    writeFileSync(file, readFileSync(file).fill(0, 64, 192));
    t.true(isRewritten());
    chmodSync(file, 0o666);
    t.true(isRewritten());
    t.false(isRewritten());
  }));

test('a new build of the same length does not run the cached code', (t) =>
  withInstallation((kvctl) => {
    t.is(kvctl.run(), 'old');
    kvctl.build('new');
    t.is(kvctl.run(), 'new');
  }));

test('the cache keeps 16 files', (t) =>
  withInstallation((kvctl) => {
    mkdirSync(kvctl.cache, { recursive: true });
    for (let at = 0; at < 20; at++) writeFileSync(join(kvctl.cache, `kvctl-earlier-${at}`), '');
    kvctl.run();
    t.is(kvctl.files().length, 16);
    t.true(kvctl.files().some((file) => file.includes('kvctl-get-')));
  }));

test('kvctl runs without a cache', (t) =>
  withInstallation((kvctl) => {
    for (const env of [{ NODE_DISABLE_COMPILE_CACHE: '1' }, { HOME: '' }, { XDG_CACHE_HOME: '/dev/null' }]) {
      t.is(kvctl.run('get', env), 'old');
    }
    kvctl.build('old', 2);
    t.throws(() => kvctl.run());
    t.false(existsSync(kvctl.cache));
  }));
