/** Goal: a filter selects the keys that NATS would. Method: all short patterns and keys, against the matcher for text. */
import test from '#ava';
import { combineFilters, maxFilterPatterns, WildcardFilter } from '../../../../src/protocol/wire/index.js';

function joined(tokens: readonly string[], length: number): string[] {
  return length === 1
    ? [...tokens]
    : joined(tokens, length - 1).flatMap((head) => tokens.map((last) => `${head}.${last}`));
}

const upToThree = (tokens: readonly string[]): string[] => [1, 2, 3].flatMap((length) => joined(tokens, length));

test('a pattern matches the bytes of a key as it matches its text, and its prefix loses no key', (t) => {
  const keys = upToThree(['a', 'ab', 'ü', '', '*']);
  for (const pattern of upToThree(['a', 'ab', 'ü', '*', '>']).filter((each) => !each.includes('>.'))) {
    const filter = new WildcardFilter(pattern);
    const matching = keys.filter((key) => filter.matches(Buffer.from(key)));
    t.deepEqual(matching, keys.filter(combineFilters([pattern]).matches), pattern);
    t.true(matching.length > 0 && matching.every((key) => key.startsWith(filter.prefix.toString())), pattern);
  }
});

test('several patterns match the keys that one of them matches', (t) => {
  const keys = upToThree(['a', 'ab', '', '*', '>']);
  const patterns = upToThree(['a', 'ab', '*', '>']).filter((each) => !each.includes('>.'));
  for (let step = 2; step < 30; step++) {
    const some = patterns.filter((each, at) => at % step === step % 3 && each !== '>');
    const filters = some.map((pattern) => new WildcardFilter(pattern));
    const matching = keys.filter((key) => filters.some((filter) => filter.matches(Buffer.from(key))));
    t.deepEqual(keys.filter(combineFilters(some).matches), matching, some.join(' '));
  }
});

test('a key is not compared with each of many patterns, wherever their wildcards are', (t) => {
  const patternOf = (number: number) =>
    [...number.toString(2).padStart(15, '0')].map((bit) => 'z*'[Number(bit)]).join('.');
  const { matches } = combineFilters(Array.from({ length: 20_000 }, (_, at) => patternOf(at)));
  // One comparison for each pair would take minutes.
  const keys = Array.from({ length: 20_000 }, (_, at) => `${'a.'.repeat(14)}${at}`);
  t.deepEqual([...keys, `z.${'a.'.repeat(13)}a`].filter(matches), [`z.${'a.'.repeat(13)}a`]);
});

test('a wildcard matches bytes that are not text', (t) => {
  t.true(new WildcardFilter('a.*').matches(Buffer.from([0x61, 0x2e, 0xff, 0x20])));
});

test('the order of the patterns does not change the filter', (t) => {
  t.is(new WildcardFilter(['b.>', 'a.*', 'b.>']).text, WildcardFilter.parse('a.* b.>').text);
});

test('a filter narrows a prefix, and never leaves it', (t) => {
  const narrowed = (prefix: string): string => new WildcardFilter('a.b.*').narrowPrefix(Buffer.from(prefix)).toString();
  t.deepEqual(['', 'a.', 'a.b.c', 'x.'].map(narrowed), ['a.b.', 'a.b.', 'a.b.c', 'x.']);
});

test('an invalid pattern is refused', (t) => {
  for (const wrong of ['', 'a..b', 'a.', '>.a', 'user/*', 'a b', 'a\n', '\ud800', []]) {
    t.throws(() => new WildcardFilter(wrong), { code: 'BAD_REQUEST' }, JSON.stringify(wrong));
  }
  const many = Array.from({ length: maxFilterPatterns + 1 }, (_, at) => `a${at}`);
  t.throws(() => new WildcardFilter(many), { code: 'TOO_LARGE' });
});
