/**
 * Goal: the subscriber of a change can identify its key, and no key produces an invalid subject or that of another key.
 */
import test from '#ava';
import { announcementOf, announcementRoot, isAnnouncement } from '../../../../../src/protocol/wire/index.js';
import { fc } from '../../../../support/fast-check.js';

const root = announcementRoot('kv');

const told = (key: Buffer | string) => {
  const { subject, payload } = announcementOf(root, 'orders', 'put', Buffer.from(key), 7);
  return { subject, body: JSON.parse(payload.toString()) as { op: string; key?: string; keyB64?: string } };
};

test('a key follows its bucket in the subject, and is in the body', (t) => {
  t.deepEqual(told('eu.17'), { subject: 'kv-changed.orders.eu.17', body: { op: 'put', key: 'eu.17', revision: 7 } });
  for (const key of ['a', '{u1}/name', '*x.>y', 'grün', '🚲', '$', '-'])
    t.is(told(key).subject, `kv-changed.orders.${key}`);
});

test('a key that fits no subject is announced for the bucket, and is only in the body', (t) => {
  const unfit = [
    '',
    ' ',
    'a b',
    'a ',
    '\ta',
    'a\r\nPUB x 1',
    '.',
    'a..b',
    '.a',
    'a.',
    '*',
    'a.*.b',
    'a.>',
    '>',
    'a\0b',
    '\x7f',
  ];
  for (const key of [...unfit, '\ufffd', 'x'.repeat(901)]) {
    t.deepEqual(
      told(key),
      { subject: 'kv-changed.orders', body: { op: 'put', key, revision: 7 } },
      JSON.stringify(key),
    );
  }
  const bytes = Buffer.from([0x61, 0xff]);
  t.deepEqual(told(bytes), { subject: 'kv-changed.orders', body: { op: 'put', keyB64: 'Yf8=', revision: 7 } });
});

test('whatever the key, the subject is one that NATS passes on unchanged, and the body has the key', async (t) => {
  const dotted = fc.string({ unit: fc.constantFrom('a', '.', ' ', '*', '>', '\n', 'é'), maxLength: 6 });
  const key = fc.oneof(
    fc.uint8Array({ maxLength: 8 }).map((bytes) => Buffer.from(bytes)),
    fc.oneof(dotted, fc.string({ unit: 'binary' })).map((text) => Buffer.from(text)),
  );
  await fc.assert(
    fc.property(key, (bytes) => {
      const { subject, body } = told(bytes);
      t.true(
        subject.split('.').every((token) => /^[^*>]/u.test(token) || /^[*>]./u.test(token)),
        subject,
      );
      t.notRegex(subject, /[\t\n\r \0]/, 'NATS takes these for the end of the subject, and no other blank');
      const known = body.keyB64 === undefined ? Buffer.from(body.key ?? '') : Buffer.from(body.keyB64, 'base64');
      t.deepEqual(known, bytes);
      if (subject !== 'kv-changed.orders') t.is(subject, `kv-changed.orders.${bytes}`);
    }),
    { numRuns: 2000 },
  );
});

test('announcements are distinguished from other messages by their subject', (t) => {
  t.true(isAnnouncement('kv-changed.orders.a', root));
  for (const subject of ['kv.get.orders.a', 'kv-changedx.a', 'kv-changed', undefined])
    t.false(isAnnouncement(subject, root));
});
