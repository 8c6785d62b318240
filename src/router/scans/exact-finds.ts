/**
 * Makes the results of an index query exact where its entries are approximate: it drops the keys whose values do not match,
 * and sorts each tie (`tieOf`) by value. A tie is read whole before its first result.
 */
import { emptyBytes, RingraftError } from '../../base/index.js';
import {
  compareExactValues,
  type ExactQuery,
  type ExactValue,
  exactValuesOf,
  isExactMatch,
  tieOf,
  userKeyOfIndexKey,
} from '../../protocol/indexes/index.js';
import type { ScanPair } from '../../protocol/wire/index.js';

const maxTieBytes = 32 * 1024 * 1024;
/** The approximate memory of a key in a tie, besides its bytes. */
const overheadBytes = 256;

/** The key of the pair is an index position. */
type ExactResult = { readonly pair: ScanPair; readonly match: ExactValue };

type ExactOptions = {
  readonly reverse: boolean;
  readonly keysOnly: boolean;
  /** Keeps a key at each position at which it matches, not only at the first. */
  readonly everyPlace: boolean;
};

/** Keeps the pairs that match. They must have their values, and may have a key at several positions. */
export async function* exactMatches(
  pairs: AsyncIterable<ScanPair>,
  query: ExactQuery,
  { reverse, keysOnly, everyPlace }: ExactOptions,
): AsyncGenerator<ExactResult> {
  for await (const pair of pairs) {
    const key = userKeyOfIndexKey(pair.key);
    const entry = pair.key.subarray(0, pair.key.length - key.length);
    const isHere = (value: ExactValue): boolean => (tieOf(value.entry) ?? value.entry).equals(tieOf(entry) ?? entry);
    const values = exactValuesOf(query.source, key, pair.value);
    const matches = values.filter((value) => isExactMatch(query, value)).sort(compareExactValues);
    const match = everyPlace ? matches.find(isHere) : matches.at(reverse ? -1 : 0);
    // A value that has changed during the query is returned at its old position, as by the nodes.
    if (match === undefined || (!isHere(match) && values.some(isHere))) continue;
    // Of a key's strings in one tie, the nodes return the first by hash.
    const position = isHere(match) && !everyPlace ? Buffer.concat([match.entry, key]) : pair.key;
    yield { pair: { ...pair, key: position, value: keysOnly ? emptyBytes : pair.value }, match };
  }
}

/**
 * Sorts the ties. `after` is the position of the previous page's last result, whose tie the results must begin with. If that
 * result is gone, its value is unknown, and its tie is returned again rather than any key skipped.
 */
export async function* inExactOrder(
  results: AsyncIterable<ExactResult>,
  reverse: boolean,
  after: Buffer | undefined,
): AsyncGenerator<ExactResult> {
  let tie: Buffer | undefined;
  let tiedResults: ExactResult[] = [];
  let tiedBytes = 0;
  const takeSorted = (): readonly ExactResult[] => {
    const sorted = tiedResults.sort(
      (a, b) => (compareExactValues(a.match, b.match) || a.pair.key.compare(b.pair.key)) * (reverse ? -1 : 1),
    );
    [tiedResults, tiedBytes] = [[], 0];
    return sorted.slice(sorted.findIndex(({ pair }) => after?.equals(pair.key)) + 1);
  };
  for await (const result of results) {
    const { pair, match } = result;
    const nextTie = tieOf(pair.key);
    if (tie !== undefined && nextTie?.equals(tie) !== true) yield* takeSorted();
    tie = nextTie;
    if (tie === undefined) {
      yield result;
      continue;
    }
    tiedResults.push(result);
    tiedBytes += overheadBytes + pair.key.length + pair.value.length;
    if (Buffer.isBuffer(match.exact)) tiedBytes += match.exact.length;
    if (tiedBytes > maxTieBytes) throw tieTooLargeError();
  }
  yield* takeSorted();
}

const tieTooLargeError = (): RingraftError =>
  new RingraftError(
    'TOO_LARGE',
    'cannot sort the results: too many keys have strings with the same first 512 bytes, or integers with the same first 16 digits. Query one value at a time, or index a shorter field',
  );
