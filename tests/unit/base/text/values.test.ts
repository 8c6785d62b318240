/** Goal: durations, counts and sizes are parsed as people write them. */
import test from '#ava';
import { formatDuration, nodeId } from '../../../../src/base/index.js';
import { parseNodeId, parseWeight } from '../../../../src/base/text/nodes.js';
import {
  formatAge,
  formatCount,
  parseCount,
  parseDuration,
  parseNumericId,
} from '../../../../src/base/text/quantities.js';
import { formatBytes, formatExactSize, parseByteRate, parseSize } from '../../../../src/base/text/sizes.js';
import { parseSwitch } from '../../../../src/base/text/switches.js';
import { fc } from '../../../support/fast-check.js';

test('durations are read as people write them; a plain number is seconds', (t) => {
  const day = 86_400_000;
  const short = { '500ms': 500, '5s': 5000, '2m': 120_000, '1h': 3_600_000, '1d': day, '3': 3000, '1.5s': 1500 };
  const long = {
    '30d': 30 * day,
    '1w': 7 * day,
    '1h30m': 5_400_000,
    '1d 12h': 1.5 * day,
    '2w3d': 17 * day,
    '90s': 90_000,
  };
  const words = {
    '5 s': 5000,
    '5min': 300_000,
    '2 weeks': 14 * day,
    '10 sec': 10_000,
    '1 hour 5 minutes': 3_900_000,
    '2 Days': 2 * day,
  };
  const cases = { ...short, ...long, ...words, '1s500ms': 1500, ' 7 ': 7000 };
  for (const [text, ms] of Object.entries(cases)) t.is(parseDuration(text), ms, text);
  for (const text of ['', 's', '-1s', '1h30', '1h,30m', '5y', '5M', 'Infinity', '1e3', '1h-30m', 'h1']) {
    t.throws(() => parseDuration(text), { message: /invalid duration/ }, text);
  }
  for (const text of ['0', '0ms', '0.0001s'])
    t.throws(() => parseDuration(text), { message: /the minimum is 1ms/ }, text);
});

test('counts are whole numbers within bounds', (t) => {
  t.is(parseCount('0', 'n'), 0);
  t.is(parseCount('12', 'n', 12), 12);
  t.is(parseCount('1,234,567', 'n'), 1_234_567);
  t.throws(() => parseNumericId('1,100', 'the shard'), { message: /whole number/ });
  for (const text of ['', '1,5', '0,100', '1,0000', '1000,000', '-1', '1.5', '1e3', '0x10', ' 1', '9007199254740993']) {
    t.throws(() => parseCount(text, 'n'), { message: /whole number/ }, text);
  }
  t.throws(() => parseCount('11', 'n', 12), { message: /at least 12/ });
});

test('sizes are parsed', (t) => {
  t.is(formatBytes(0), '0 B');
  t.is(formatBytes(999), '999 B');
  t.is(formatBytes(1000), '1.0 kB');
  t.is(formatBytes(12_345_678), '12.3 MB');
});

test('sizes are parsed in every unit, and formatted so that they parse again', (t) => {
  const cases = {
    '64MiB': 2 ** 26,
    '1.5GiB': 1.5 * 2 ** 30,
    '100MB': 1e8,
    '512 kib': 2 ** 19,
    '7kB': 7000,
    '9': 9,
    '9B': 9,
    '9 bytes': 9,
    '1TiB': 2 ** 40,
    '2TB': 2e12,
    '1PiB': 2 ** 50,
    '512Mi': 2 ** 29,
    '512mi': 2 ** 29,
    '512mb': 512e6,
    '64Ki': 2 ** 16,
    '1G': 1e9,
    '1g': 1e9,
    '64M': 64e6,
    '100k': 1e5,
    '.5Gi': 2 ** 29,
  };
  for (const [text, bytes] of Object.entries(cases)) t.is(parseSize(text), bytes, text);
  for (const text of ['', 'MB', '-1MB', '1e6', '64iB', '1 2MB', 'Infinity', '64MiBs', '1Gbit', '8PiB', '1MB/s']) {
    t.throws(() => parseSize(text), { message: /invalid size/ }, text);
  }
  t.throws(() => parseSize('512m'), { message: /m is ambiguous: write 512MB or 512MiB/ });
  for (const text of ['1,5G', '1,500G']) t.throws(() => parseSize(text), { message: /a comma is ambiguous/ });
  t.deepEqual(['5M', '5.0 MB/s', '5MB/S'].map(parseByteRate), [5e6, 5e6, 5e6]);
});

test('a value formatted for input parses back to the same value', async (t) => {
  // Round values as well as arbitrary ones, in every order of magnitude.
  const values = fc
    .tuple(fc.integer({ min: 1, max: 4096 }), fc.constantFrom(7, 60, 1000, 1024), fc.nat(4))
    .map(([factor, base, power]) => factor * base ** power);
  await fc.assert(
    fc.property(fc.oneof(values, fc.integer({ min: 1, max: 2 ** 40 })), (value) => {
      t.is(parseCount(formatCount(value), 'n'), value);
      // These two round, so reading gives a value within half of the last digit, or one unit of an age.
      t.true(Math.abs(parseSize(formatBytes(value)) - value) <= 0.05 * value, formatBytes(value));
      const unitMs = parseDuration(formatAge(value).replace(/^.* /, '1'));
      t.true(Math.abs(parseDuration(formatAge(value)) - value) < unitMs, formatAge(value));
      t.is(parseSize(formatExactSize(value)), value);
      t.is(parseDuration(formatDuration(value)), value);
    }),
  );
  t.deepEqual([44_022.683627, 750_000, 7_199_100, 255_600_000].map(formatAge), [
    '44.0 s',
    '12 m 30 s',
    '2 h',
    '2 d 23 h',
  ]);
  t.deepEqual(
    [formatExactSize(2 ** 26), formatExactSize(1e8), formatExactSize(65_537), formatExactSize(0)],
    ['64MiB', '100MB', '65537B', '0B'],
  );
  t.deepEqual([2 ** 40, 1e12, 2e9].map(formatExactSize), ['1TiB', '1TB', '2GB']);
  t.deepEqual([60_000, 90_000, 1500, 86_400_000].map(formatDuration), ['1m', '90s', '1500ms', '1d']);
});

test('switches, weights and names are parsed, or refused with the expected form', (t) => {
  for (const text of ['on', 'true', 'YES', '1']) t.true(parseSwitch(text, 'x'));
  for (const text of ['off', 'false', 'no', '0']) t.false(parseSwitch(text, 'x'));
  t.throws(() => parseSwitch('2', 'x'), { message: 'x must be on or off, not 2' });
  t.throws(() => parseSwitch('', 'x'), { message: 'x must be on or off, not empty' });
  t.is(parseWeight('0.5', '--weight'), 0.5);
  for (const text of ['0', '-1', '1001', '', '1e2', 'NaN']) {
    t.throws(() => parseWeight(text, '--weight'), { message: /above 0 and at most 1000/ }, text);
  }
  t.is(parseNodeId('n4', 'x'), nodeId('n4'));
  t.throws(() => parseNodeId('N 4', 'the node'), {
    message: /the node: "N 4" is not a valid node id: use up to 63 lower-case/,
  });
});
