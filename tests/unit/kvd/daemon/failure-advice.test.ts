/** The log line of an error that ends the node says what the operator should do, and says it once. */
import test from '#ava';
import { RingraftError } from '../../../../src/base/index.js';
import { fatalErrorText, startFailureText } from '../../../../src/kvd/daemon/failure-advice.js';
import { decodeSavedMap } from '../../../../src/node/cluster/index.js';
import { logLines } from '../../../support/wordings.js';

const damageAdvice =
  'Check the disk, and start the node again. If this recurs on this node only, and other nodes have its data, move its data directory away and start it empty';
const noSpace = Object.assign(new Error('ENOSPC: no space left on device, write'), { code: 'ENOSPC' });

test('the error of a decoder gets the advice for damage', (t) => {
  const error = new RingraftError('CORRUPT', 'a Raft configuration is truncated');
  t.is(startFailureText(error), `a Raft configuration is truncated. ${damageAdvice}`);
  t.is(fatalErrorText(error), `${logLines.fatalError}. ${damageAdvice}`);
});

test('a write that fails on a full disk is not treated as damage', (t) => {
  const error = new RingraftError('CORRUPT', 'the write-ahead log failed', { cause: noSpace });
  t.is(fatalErrorText(error), `${logLines.fatalError}. Free disk space, and start the node again`);
});

test('an error with its own advice gets no other', (t) => {
  const error = t.throws(() => decodeSavedMap(Buffer.from('x')));
  t.is(
    startFailureText(error),
    'the cluster map in the data directory is damaged. Start the node with an empty directory if other nodes have its data',
  );
});

test('an unexpected error is called a bug', (t) => {
  t.is(
    fatalErrorText(new TypeError('x')),
    `${logLines.fatalError}. Start the node again, and report this error as a bug`,
  );
});

test('a write that fails on a read-only mount is not treated as damage', (t) => {
  const cause = Object.assign(new Error('EROFS: read-only file system, write'), { code: 'EROFS', syscall: 'write' });
  const error = new RingraftError('CORRUPT', 'the write-ahead log failed', { cause, fields: { isWriteFailure: true } });
  t.is(fatalErrorText(error), `${logLines.fatalError}. Correct the cause, and start the node again`);
});

test('the limit on open files is blamed on neither the disk nor a bug', (t) => {
  for (const text of [
    'EMFILE: too many open files, open',
    'ENFILE: file table overflow, open',
    'IO error: While open a file for appending: 000012.log: Too many open files',
    'IO error: 000012.ldb: No file descriptors available',
  ]) {
    const cause = new Error(text);
    for (const error of [cause, new RingraftError('CORRUPT', 'failed', { cause })])
      t.regex(fatalErrorText(error), /ulimit -n/);
  }
});
