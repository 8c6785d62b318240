/** Goal: a bucket may have the names that JetStream allows, once no node of release 0.2 is left. */
import test from '#ava';
import { checkNewBucketName } from '../../../../../src/protocol/wire/index.js';

test('capitals and a leading - or _ need feature level 15', (t) => {
  for (const name of ['CONFIG', 'userSessions', '_private', '-1']) {
    t.notThrows(() => checkNewBucketName(name, 15));
    t.throws(() => checkNewBucketName(name, 14), { code: 'BAD_REQUEST', message: /requires feature level 15/ });
  }
  t.notThrows(() => checkNewBucketName('user_sessions-2', 1));
});

test('a name that could change a subject or an object is refused', (t) => {
  for (const name of ['', 'a.b', 'a b', '*', '>', 'ä', 'a\n', 'a'.repeat(64), '__proto__']) {
    t.throws(() => checkNewBucketName(name), { message: /1 to 63 letters, digits, - and _/ });
  }
});
