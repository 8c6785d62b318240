/** Goal: a used-up quota is a full disk, in the forms in which Node.js and the engines report it. */
import { constants } from 'node:os';
import { getSystemErrorName } from 'node:util';
import test from '#ava';
import { isDiskFullError } from '../../../../src/base/index.js';
import { isEngineDamage, openError } from '../../../../src/storage/engine/engine-errors.js';

function systemError(name: 'EDQUOT' | 'ENOSPC' | 'EIO'): Error {
  const errno = -constants.errno[name];
  return Object.assign(new Error('write'), { errno, code: getSystemErrorName(errno) });
}

test('a full disk and a used-up quota are recognized, also as a cause', (t) => {
  const texts = ['No space left on device', 'Disk quota exceeded', 'Disc quota exceeded', 'Quota exceeded'];
  const ofEngines = texts.map((text) => new Error(`IO error: /corruption/000003.log: ${text}`));
  for (const cause of [systemError('EDQUOT'), systemError('ENOSPC'), ...ofEngines]) {
    t.true(isDiskFullError(new Error('failed', { cause })));
    t.is(openError('state', cause).code, 'DISK_FULL');
    t.false(isEngineDamage(cause));
  }
  t.false(isDiskFullError(systemError('EIO')));
});
