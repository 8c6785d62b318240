/** Goal: no other user can reach a node's data, and a directory that users share keeps its mode. */
import { chmodSync, mkdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import test from '#ava';
import { makeDirectoryPrivate } from '../../../../../src/kvd/daemon/data-directory/private-directory.js';
import { inDirectory } from '../../../../support/temporary-directory.js';

const modeOf = (path: string): number => statSync(path).mode & 0o7777;

test('an existing data directory is closed to other users', (t) =>
  inDirectory('private', async (directory) => {
    chmodSync(directory, 0o755);
    await makeDirectoryPrivate(directory);
    t.is(modeOf(directory), 0o700);
  }));

test("in a shared directory only the node's own entries are closed", (t) =>
  inDirectory('private', async (directory) => {
    chmodSync(directory, 0o1777);
    const paths = ['log', 'state', 'state.damaged', 'staging', 'photos'].map((name) => join(directory, name));
    for (const path of paths) {
      mkdirSync(path);
      chmodSync(path, 0o755);
    }
    await makeDirectoryPrivate(directory);
    t.deepEqual([directory, ...paths].map(modeOf), [0o1777, 0o700, 0o700, 0o700, 0o700, 0o755]);
  }));
