/** Goal: the state directory is found from a subdirectory, but not across a project's root, and not if it is another user's. */
import { mkdirSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test from '#ava';
import { searchLocationText, searchStateDirectory } from '../../../../src/tools/local-cluster/index.js';
import { inDirectory } from '../../../support/temporary-directory.js';

const inProject = (work: (root: string, state: string, deep: string) => void): Promise<void> =>
  inDirectory('search', async (root) => {
    const [state, deep] = [join(root, '.ringraft'), join(root, 'a', 'b')];
    for (const path of [state, deep]) mkdirSync(path, { recursive: true });
    work(root, state, deep);
  });

test('the nearest state directory is found', (t) =>
  inProject((root, state, deep) => {
    t.is(searchStateDirectory(deep).directory, state);
    t.is(searchLocationText(searchStateDirectory(deep)), `looked in ${state}`);
    mkdirSync(join(root, 'a', '.ringraft'));
    t.is(searchStateDirectory(deep).directory, join(root, 'a', '.ringraft'));
  }));

for (const marker of ['.git', 'cluster.config.json']) {
  test(`the search ends at a directory with ${marker}`, (t) =>
    inProject((root, _state, deep) => {
      writeFileSync(join(root, 'a', marker), '');
      const search = searchStateDirectory(deep);
      t.is(search.directory, join(deep, '.ringraft'));
      t.is(searchLocationText(search), `looked for .ringraft in ${deep} and its parents up to ${join(root, 'a')}`);
    }));
}

test('the configuration in a secured directory does not end the search', (t) =>
  inProject((_root, state, deep) => {
    for (const name of ['cluster.config.json', 'security.json']) writeFileSync(join(deep, name), '');
    t.is(searchStateDirectory(deep).directory, state);
  }));

test("another user's state directory is used only from its own project directory", (t) =>
  inProject((root, state, deep) => {
    const otherUser = statSync(state).uid + 1;
    const search = searchStateDirectory(deep, otherUser);
    t.is(search.directory, join(deep, '.ringraft'));
    t.is(searchLocationText(search), `ignored ${state}, which another user owns; --state-dir selects it anyway`);
    t.is(searchStateDirectory(root, otherUser).directory, state);
  }));
