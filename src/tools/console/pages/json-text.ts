/**
 * Indents JSON and tokenizes it for syntax highlighting. It works on the text, so numbers and field order are
 * preserved. Pure.
 */
export type JsonPiece = { readonly type: 'plain' | 'name' | 'string' | 'number' | 'word'; readonly text: string };

const tokens = /"(?:[^"\\]|\\.)*"?|-?\d[\d.eE+-]*|[a-z]+|[{}[\],:]/g;

function typeOf(token: string, next: string | undefined): JsonPiece['type'] {
  if (token.startsWith('"')) return next === ':' ? 'name' : 'string';
  return /^[-\d]/.test(token) ? 'number' : 'word';
}

export function jsonPieces(text: string): readonly JsonPiece[] {
  const all = text.match(tokens) ?? [];
  const pieces: JsonPiece[] = [];
  let depth = 0;
  let plain = '';
  const newLine = (): string => `\n${'  '.repeat(depth)}`;
  for (const [at, token] of all.entries()) {
    const next = all[at + 1];
    if (token === '{' || token === '[') {
      depth++;
      plain += next === '}' || next === ']' ? token : token + newLine();
    } else if (token === '}' || token === ']') {
      depth--;
      plain += /^[{[]$/.test(all[at - 1] ?? '') ? token : newLine() + token;
    } else if (token === ',') plain += token + newLine();
    else if (token === ':') plain += ': ';
    else {
      if (plain !== '') pieces.push({ type: 'plain', text: plain });
      plain = '';
      pieces.push({ type: typeOf(token, next), text: token });
    }
  }
  return plain === '' ? pieces : [...pieces, { type: 'plain', text: plain }];
}

export const indentedJson = (text: string): string =>
  jsonPieces(text)
    .map((piece) => piece.text)
    .join('');

function parseError(text: string): string | undefined {
  try {
    JSON.parse(text);
    return undefined;
  } catch (error) {
    return (error as SyntaxError).message;
  }
}

const beginsLikeJson = (text: string): boolean => /^\s*[[{]/.test(text);

/**
 * Returns the syntax error of a text that is meant to be JSON: it replaces JSON, or it begins like JSON. A value that
 * only began like JSON before, such as `[INFO] started`, is not meant to be.
 */
export function brokenJson(
  text: string,
  before?: { readonly type?: string; readonly data: string },
): string | undefined {
  const beganSo = before !== undefined && beginsLikeJson(before.data);
  const wasJson = before?.type === 'json' || (beganSo && parseError(before.data) === undefined);
  return wasJson || (beginsLikeJson(text) && !beganSo) ? parseError(text) : undefined;
}

/** Pairs each line with whether the other text lacks it. Commas at the end of a line do not count. */
export function markedLines(text: string, other: string): readonly (readonly [line: string, isOwn: boolean])[] {
  const bare = (line: string): string => line.replace(/,?\r?$/, '');
  const others = new Set(other.split('\n').map(bare));
  return text.split('\n').map((line) => [line, !others.has(bare(line))]);
}

/** Indents the text if it is valid JSON. */
export const readable = (text: string): string =>
  beginsLikeJson(text) && parseError(text) === undefined ? indentedJson(text) : text;
