/** Goal: an engine that cannot open its files says what to do. */
import test from '#ava';
import { openError } from '../../../../src/storage/engine/engine-errors.js';

test('files of another owner are DENIED, with the advice to correct the owner', (t) => {
  const cause = 'IO error: while open a file for lock: state/LOCK: Permission denied';
  t.like(openError('state', new Error(cause)), {
    code: 'DENIED',
    message:
      `state cannot be opened for writing: ${cause}. The user that runs kvd must be able to write the whole data ` +
      'directory: correct its owner with chown -R, or its permissions',
  });
});
