/**
 * Goal: the messages exchanged with etcd follow its protocol. Method: bytes derived by hand from rpc.proto and
 * kv.proto, and a response captured from etcd 3.4.23.
 */
import test from '#ava';
import { etcdMessages } from '../../../harness/benchmarks/index.js';

const { encodePut, encodePuts, encodeRange, encodeRanges } = etcdMessages;
const hex = (bytes: Uint8Array): string => Buffer.from(bytes).toString('hex');
const bytes = (text: string): Buffer => Buffer.from(text.replace(/ /g, ''), 'hex');

test('requests are encoded as the protocol specifies', (t) => {
  t.is(hex(encodePut('abc', Buffer.from('xy'))), hex(bytes('0a 03 616263 12 02 7879')));
  t.is(hex(encodeRange({ key: 'abc' })), hex(bytes('0a 03 616263')));
  t.is(hex(encodeRange({ key: 'abc', serializable: true })), hex(bytes('0a 03 616263 38 01')));
  t.is(hex(encodeRange({ key: 'a', end: 'b', limit: 300 })), hex(bytes('0a 01 61 12 01 62 18 ac02')));
  t.is(
    hex(encodePuts(['a', 'b'], Buffer.from('x'))),
    hex(bytes('12 08 12 06 0a 01 61 12 01 78 12 08 12 06 0a 01 62 12 01 78')),
  );
  t.is(hex(encodeRanges(['a'])), hex(bytes('12 05 0a 03 0a 01 61')));
});

const header = '0a 1a 08b298eaf1948386fccd01 10cdd2918bd2b881cf8e01 18 01 20 02';

test('responses are decoded, and other fields are skipped', (t) => {
  // No key was found, so the response has only a header.
  t.deepEqual(etcdMessages.decodeRange(bytes(header)), []);
  // A KeyValue: key (1), create revision (2), mod revision (3), version (4), value (5). Then more (3) and count (4).
  const item = '12 0d 0a 01 61 10 02 18 03 20 01 2a 02 7879';
  const empty = '12 09 0a 01 62 10 02 18 03 20 01';
  const values = etcdMessages.decodeRange(bytes(`${header} ${item} ${empty} 18 01 20 05`));
  t.deepEqual(values.map(hex), ['7879', '']);
  // Two responses (3), each with a range (1); the second one found nothing.
  const found = '1a 11 0a 0f 12 0d 0a 01 61 10 02 18 03 20 01 2a 02 7879';
  t.is(etcdMessages.decodeFoundRanges(bytes(`${header} 10 01 ${found} 1a 02 0a 00`)), 1);
});

test('a member is the leader if its own id equals the leader id', (t) => {
  const version = '12 06 332e342e3233';
  t.true(etcdMessages.decodeIsLeader(bytes(`${header} ${version} 18 05 20cdd2918bd2b881cf8e01`)));
  t.false(etcdMessages.decodeIsLeader(bytes(`${header} ${version} 18 05 20b298eaf1948386fccd01`)));
  t.false(etcdMessages.decodeIsLeader(bytes(`${header} ${version} 18 05`)));
});

test('watch requests are encoded as the protocol specifies, and the keys of events are decoded', (t) => {
  t.is(hex(etcdMessages.encodeWatch('a/', 'a0')), hex(bytes('0a 08 0a 02 612f 12 02 6130')));
  // header {revision: 9}, watch_id 5, and a put of `a/1`: {kv: {key, create_revision: 9, value: v}}.
  const event = '12 0a 0a 03 612f31 10 09 2a 01 76';
  t.deepEqual(etcdMessages.decodeWatch(bytes(`0a 02 18 09 10 05 5a 0c ${event}`)), {
    isCreated: false,
    isCanceled: false,
    keys: ['a/1'],
  });
  t.like(etcdMessages.decodeWatch(bytes('0a 02 18 09 18 01')), { isCreated: true, isCanceled: false });
});
