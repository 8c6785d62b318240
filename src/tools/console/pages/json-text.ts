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
