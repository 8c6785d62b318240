/**
 * Goal: key ranges contain exactly the intended keys. Method: every key and prefix of up to three bytes, built from the
 * byte values at which a carry or a range end can go wrong.
 */
import test from '#ava';
import { areBytesEqual, keyAfter, prefixEnd, utf8Bytes } from '../../../src/base/index.js';

const bytes = [0x00, 0x01, 0xfe, 0xff];
const longer = (keys: readonly Buffer[]): Buffer[] =>
  keys.flatMap((key) => bytes.map((byte) => Buffer.concat([key, Buffer.of(byte)])));
const ones = longer([Buffer.alloc(0)]);
const twos = longer(ones);
const keys = [Buffer.alloc(0), ...ones, ...twos, ...longer(twos)];

const isIn = (key: Buffer, gte: Buffer, lt: Buffer | undefined): boolean =>
  Buffer.compare(key, gte) >= 0 && (lt === undefined || Buffer.compare(key, lt) < 0);

test('the range from a prefix to its end contains exactly the keys with that prefix', (t) => {
  for (const prefix of keys) {
    const found = keys.filter((key) => isIn(key, prefix, prefixEnd(prefix)));
    const wanted = keys.filter((key) => key.subarray(0, prefix.length).equals(prefix));
    t.deepEqual(found, wanted, prefix.toString('hex'));
  }
});

test('the range from a key to its successor contains only that key', (t) => {
  for (const key of keys) {
    const found = keys.filter((other) => isIn(other, key, keyAfter(key)));
    t.deepEqual(found, [key], key.toString('hex'));
  }
});

test('utf8Bytes encodes short and long text as Buffer.from does', (t) => {
  for (const last of ['', '\x7f', '\x80', 'é', '😀', '\ud800']) {
    for (const text of [last, `key${last}`, last.padStart(40, 'k')]) t.deepEqual(utf8Bytes(text), Buffer.from(text));
  }
});

test('areBytesEqual notices a difference in the length or in any byte', (t) => {
  for (const length of [0, 1, 8, 32, 33]) {
    const zeros = Buffer.alloc(length);
    t.true(areBytesEqual(zeros, Buffer.alloc(length)));
    t.false(areBytesEqual(zeros, Buffer.alloc(length + 1)));
    for (let at = 0; at < length; at++) t.false(areBytesEqual(zeros, Buffer.alloc(length).fill(1, at, at + 1)));
  }
});
