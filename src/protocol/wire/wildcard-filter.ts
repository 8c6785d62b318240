/**
 * The `filter` of scans, counts and watches: patterns with the wildcards of NATS subjects, matched against the bytes of a
 * key. Dots separate tokens, `*` matches one token, and a final `>` matches all remaining tokens. On the wire the patterns
 * are one text, separated by spaces, which no token of a subject can contain.
 */
import { emptyBytes, RingraftError } from '../../base/index.js';
import { combineFilters } from './key-filters.js';

export const maxFilterPatterns = 32;
const maxFilterBytes = 2048;

/** One pattern, or several of which a key must match one. */
export type FilterPatterns = string | readonly string[];

type Token = Buffer | '*' | '>';

const dot = 0x2e;

const filterError = (message: string, code: 'BAD_REQUEST' | 'TOO_LARGE' = 'BAD_REQUEST'): RingraftError =>
  new RingraftError(code, message, { fields: { option: 'filter' } });

function validatePattern(pattern: string): string | undefined {
  if (/[\s\p{Cc}\p{Surrogate}\ufffd]/u.test(pattern))
    return 'cannot contain whitespace, control characters or invalid Unicode';
  const tokens = pattern.split('.');
  if (tokens.includes('')) return 'has an empty token: remove the leading, trailing or doubled dot';
  if (tokens.slice(0, -1).includes('>')) return 'can have > only as its last token';
  // NATS would take such a token literally, but its author nearly always means a glob.
  const isGlob = tokens.some((token) => token.length > 1 && /[*>]/.test(token));
  return isGlob
    ? 'has a wildcard inside a token: * and > must stand alone between dots; use a prefix to match the beginning of keys'
    : undefined;
}

/** Hot path: it runs for every key that a scan examines, and allocates nothing. */
function matches(pattern: readonly Token[], key: Buffer): boolean {
  let start = 0;
  for (const token of pattern) {
    if (start > key.length) return false;
    if (token === '>') return true;
    let end = start;
    if (token === '*') while (end < key.length && key[end] !== dot) end++;
    else {
      for (; end - start < token.length; end++) if (key[end] !== token[end - start]) return false;
      if (end < key.length && key[end] !== dot) return false;
    }
    start = end + 1;
  }
  return start > key.length;
}

export class WildcardFilter {
  /** The wire form. It is the same for the same patterns in any order. */
  readonly text: string;
  /** The bytes that every matching key begins with. */
  readonly prefix: Buffer;
  readonly patterns: readonly string[];
  private readonly parsedPatterns: readonly (readonly Token[])[];

  /** Throws BAD_REQUEST for an invalid pattern, and TOO_LARGE beyond the limits. */
  constructor(input: FilterPatterns) {
    const uniquePatterns = [...new Set([input].flat())].sort();
    this.text = uniquePatterns.join(' ');
    if (uniquePatterns.length === 0) throw filterError('a filter must have at least one pattern');
    if (uniquePatterns.length > maxFilterPatterns || Buffer.byteLength(this.text) > maxFilterBytes) {
      throw filterError(
        `a filter can have at most ${maxFilterPatterns} patterns and ${maxFilterBytes} bytes in total`,
        'TOO_LARGE',
      );
    }
    for (const pattern of uniquePatterns) {
      const problem = validatePattern(pattern);
      if (problem !== undefined) throw filterError(`the filter ${JSON.stringify(pattern)} ${problem}`);
    }
    this.prefix = Buffer.from(combineFilters(uniquePatterns).prefix);
    this.patterns = uniquePatterns;
    this.parsedPatterns = uniquePatterns.map((pattern) =>
      pattern.split('.').map((token) => (token === '*' || token === '>' ? token : Buffer.from(token))),
    );
  }

  /** Parses the wire form. Throws like the constructor. */
  static parse(text: string): WildcardFilter {
    return new WildcardFilter(text.split(' '));
  }

  /** `key` is a user key, without the prefix of an ordered bucket. */
  matches(key: Buffer): boolean {
    for (const pattern of this.parsedPatterns) if (matches(pattern, key)) return true;
    return false;
  }

  /**
   * The longest known prefix of the keys that match and begin with `prefix`. It always begins with `prefix`, which NATS
   * may have checked in a subject.
   */
  narrowPrefix(prefix: Buffer = emptyBytes): Buffer {
    return this.prefix.subarray(0, prefix.length).equals(prefix) ? this.prefix : prefix;
  }
}

/** The filter of a message between nodes, in which an empty text means none. */
export const parseFilterField = ({ filter }: { readonly filter?: string | undefined }): WildcardFilter | undefined =>
  filter ? WildcardFilter.parse(filter) : undefined;
