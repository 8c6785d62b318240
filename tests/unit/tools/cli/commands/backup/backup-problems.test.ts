/** Goal: an error about a backup file says what to do next, and a wrong key is not presented as certain damage. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from '#ava';
import { messageOf, RingraftError } from '../../../../../../src/base/index.js';
import { MemoryStorage, WrongKeyError } from '../../../../../../src/tools/backup-targets/index.js';
import {
  notRestorableAdvice,
  withDamageAdvice,
  withOlderBackupAdvice,
} from '../../../../../../src/tools/cli/commands/backup/backup-problems.js';
import { kvctl } from '../../../../../support/fakes/fake-client.js';

test('a restore without an older backup still names the next step', async (t) => {
  const error = await withOlderBackupAdvice(new RingraftError('CORRUPT', 'a is missing'), new MemoryStorage(1), 0);
  t.is(
    messageOf(error),
    'a is missing. Nothing was restored. Look for another backup with `kvctl backup ls`, or use another copy of the directory',
  );
});

test('a wrong key gets its own advice, and other errors get none', (t) => {
  const error = withDamageAdvice(new WrongKeyError('a', undefined), notRestorableAdvice);
  t.regex(messageOf(error), /or is damaged\. Check --key-file\. If the key is right/);
  const other = new RingraftError('NOT_FOUND', 'no backup found');
  t.is(withDamageAdvice(other, notRestorableAdvice), other);
});

test('a directory without backups is named, and so is the fact that it does not exist', async (t) => {
  const empty = mkdtempSync(join(tmpdir(), 'backups-'));
  t.teardown(() => rmSync(empty, { recursive: true }));
  const missing = join(empty, 'savd');
  for (const command of ['restore', 'verify']) {
    const run = (...args: string[]) => kvctl(['backup', command, ...args, '--cluster', 'test']);
    const expected = { code: 3, err: `kvctl: NOT_FOUND: no backup found: the directory ${missing} does not exist\n` };
    t.like(await run(missing), expected);
    t.like(await run(missing, '--id', 'first'), expected);
    t.like(await run(empty), {
      code: 3,
      err: `kvctl: NOT_FOUND: no backup found. Check the directory ${empty}/ with \`kvctl backup ls\`\n`,
    });
  }
});
