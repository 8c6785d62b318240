/** Goal: a bucket may have the names that JetStream allows. */
import test from '#ava';
import { checkNewBucketName } from '../../../../../src/protocol/wire/index.js';

test('a name may have capitals, and begin with - or _', (t) => {
  for (const name of ['CONFIG', 'userSessions', '_private', '-1', 'user_sessions-2'])
    t.notThrows(() => checkNewBucketName(name));
});

test('a name that could change a subject or an object is refused', (t) => {
  for (const name of ['', 'a.b', 'a b', '*', '>', 'ä', 'a\n', 'a'.repeat(64), '__proto__']) {
    t.throws(() => checkNewBucketName(name), { message: /1 to 63 letters, digits, - and _/ });
  }
});
