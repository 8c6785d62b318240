/** Goal: `git add --all` takes no key and no data that kvctl wrote, and all of the user's own files. Method: real repositories. */
import { execFileSync } from 'node:child_process';
import { mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import test, { type ExecutionContext } from '#ava';
import { kvctl } from '../../../../../support/fakes/fake-client.js';
import { inDirectory } from '../../../../../support/temporary-directory.js';

function repositoryIn(t: ExecutionContext, root: string) {
  const git = (...args: string[]): string =>
    execFileSync('git', ['-c', 'core.excludesFile=', ...args], { cwd: root, encoding: 'utf8', stdio: 'pipe' });
  git('init');
  return {
    untracked: (): readonly string[] =>
      git('status', '--short', '--untracked-files=all').match(/(?<=^\?\? ).*/gm) ?? [],
    write(path: string, text = ''): void {
      mkdirSync(dirname(join(root, path)), { recursive: true });
      writeFileSync(join(root, path), text);
    },
    async init(...args: string[]): Promise<void> {
      const { code, err } = await kvctl(['init', '-c', join(root, 'cluster.config.json'), ...args]);
      t.is(code, 0, err);
    },
  };
}

test('the configuration is offered to git, and neither data nor a secured directory', (t) =>
  inDirectory('git', async (root) => {
    const { untracked, write, init } = repositoryIn(t, root);
    await init();
    write('.ringraft/data/n1/state');
    await init('--secure', join(root, 'secure'), '--app', 'shop:orders');
    t.deepEqual(untracked(), ['cluster.config.json', 'nats-server.conf']);

    // A directory without a .gitignore gets one with its next change.
    rmSync(join(root, 'secure', '.gitignore'));
    await init('--secure', join(root, 'secure'), '--add-app', 'web:carts');
    t.deepEqual(
      untracked().filter((path) => /\.nk$|key/.test(path)),
      [],
    );
  }));

test("a directory with the user's files keeps them, and its .gitignore, in git", (t) =>
  inDirectory('git', async (root) => {
    const { untracked, write, init } = repositoryIn(t, root);
    await init();
    write('deploy/.gitignore', '*.log');
    for (const path of ['deploy/notes.md', 'deploy/old.log']) write(path);
    await init('--secure', join(root, 'deploy'), '--force');
    const once = readFileSync(join(root, 'deploy', '.gitignore'), 'utf8');
    await init('--secure', join(root, 'deploy'), '--rotate-key', 'admin');
    t.is(readFileSync(join(root, 'deploy', '.gitignore'), 'utf8'), once);
    t.deepEqual(
      untracked().filter((path) => /\.nk$|key|\.log$|\.md$|ignore/.test(path)),
      ['deploy/.gitignore', 'deploy/notes.md'],
    );
  }));
