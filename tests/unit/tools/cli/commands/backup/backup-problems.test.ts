/** Goal: an error about a backup file says what to do next, and a wrong key is not presented as certain damage. */
import test from '#ava';
import { messageOf, RingraftError } from '../../../../../../src/base/index.js';
import { MemoryStorage, WrongKeyError } from '../../../../../../src/tools/backup-targets/index.js';
import {
  notRestorableAdvice,
  withDamageAdvice,
  withOlderBackupAdvice,
} from '../../../../../../src/tools/cli/commands/backup/backup-problems.js';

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
