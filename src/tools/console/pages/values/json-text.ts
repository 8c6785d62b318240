/**
 * Indents JSON and tokenizes it for syntax highlighting. It works on the text, so numbers and field order are
 * preserved. Pure.
 */
export type JsonToken = { readonly type: 'plain' | 'name' | 'string' | 'number' | 'word'; readonly text: string };

const tokenPattern = /"(?:[^"\\]|\\.)*"?|-?\d[\d.eE+-]*|[a-z]+|[{}[\],:]/g;

function typeOf(token: string, next: string | undefined): JsonToken['type'] {
  if (token.startsWith('"')) return next === ':' ? 'name' : 'string';
  return /^[-\d]/.test(token) ? 'number' : 'word';
}

export function tokenizeJson(text: string): readonly JsonToken[] {
  const rawTokens = text.match(tokenPattern) ?? [];
  const segments: JsonToken[] = [];
  let depth = 0;
  let plainText = '';
  const newLine = (): string => `\n${'  '.repeat(depth)}`;
  for (const [index, token] of rawTokens.entries()) {
    const next = rawTokens[index + 1];
    if (token === '{' || token === '[') {
      depth++;
      plainText += next === '}' || next === ']' ? token : token + newLine();
    } else if (token === '}' || token === ']') {
      depth--;
      plainText += /^[{[]$/.test(rawTokens[index - 1] ?? '') ? token : newLine() + token;
    } else if (token === ',') plainText += token + newLine();
    else if (token === ':') plainText += ': ';
    else {
      if (plainText !== '') segments.push({ type: 'plain', text: plainText });
      plainText = '';
      segments.push({ type: typeOf(token, next), text: token });
    }
  }
  return plainText === '' ? segments : [...segments, { type: 'plain', text: plainText }];
}

export const indentedJson = (text: string): string =>
  tokenizeJson(text)
    .map((segment) => segment.text)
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
export function jsonSyntaxError(
  text: string,
  previous?: { readonly type?: string; readonly data: string },
): string | undefined {
  const beganLikeJson = previous !== undefined && beginsLikeJson(previous.data);
  const wasJson = previous?.type === 'json' || (beganLikeJson && parseError(previous.data) === undefined);
  return wasJson || (beginsLikeJson(text) && !beganLikeJson) ? parseError(text) : undefined;
}

/** Pairs each line with whether the other text lacks it. Commas at the end of a line do not count. */
export function markUniqueLines(text: string, other: string): readonly (readonly [line: string, isOwn: boolean])[] {
  const stripComma = (line: string): string => line.replace(/,?\r?$/, '');
  const otherLines = new Set(other.split('\n').map(stripComma));
  return text.split('\n').map((line) => [line, !otherLines.has(stripComma(line))]);
}

/** Indents the text if it is valid JSON. */
export const indentIfJson = (text: string): string =>
  beginsLikeJson(text) && parseError(text) === undefined ? indentedJson(text) : text;
