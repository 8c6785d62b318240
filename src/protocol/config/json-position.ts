/** Finds the position of a JSON syntax error. `JSON.parse` includes it in only some of its messages. */

const tokenPattern =
  /[ \t\r\n]*(?:([{}[\],:])|("(?:[ !#-[\]-\uffff]|\\(?:["\\/bfnrt]|u[0-9a-fA-F]{4}))*")|-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?|true|false|null)/y;
const whitespacePattern = /[ \t\r\n]*/y;

type ExpectedToken = 'value' | 'valueOrEnd' | 'name' | 'nameOrEnd' | 'colon' | 'commaOrEnd';

const closingBrackets = { '{': '}', '[': ']' } as const;

/** Returns the position of the first unexpected token, or the length of the text if it ends too early. */
export function jsonErrorPosition(text: string): number {
  const openBrackets: (keyof typeof closingBrackets)[] = [];
  let expected: ExpectedToken = 'value';
  for (let offset = 0; ; offset = tokenPattern.lastIndex) {
    whitespacePattern.lastIndex = offset;
    whitespacePattern.test(text);
    const start = whitespacePattern.lastIndex;
    tokenPattern.lastIndex = offset;
    const match = tokenPattern.exec(text);
    if (match === null) return start;
    const [, punctuation, stringLiteral] = match;
    const innermostBracket = openBrackets.at(-1);
    const canClose = expected === 'commaOrEnd' || expected === 'valueOrEnd' || expected === 'nameOrEnd';
    const isClosingBracket = innermostBracket !== undefined && punctuation === closingBrackets[innermostBracket];
    if (isClosingBracket && canClose) {
      openBrackets.pop();
      expected = 'commaOrEnd';
    } else if (expected === 'commaOrEnd') {
      if (innermostBracket === undefined || punctuation !== ',') return start;
      expected = innermostBracket === '{' ? 'name' : 'value';
    } else if (expected === 'colon') {
      if (punctuation !== ':') return start;
      expected = 'value';
    } else if (expected === 'name' || expected === 'nameOrEnd') {
      if (stringLiteral === undefined) return start;
      expected = 'colon';
    } else if (punctuation === '{' || punctuation === '[') {
      openBrackets.push(punctuation);
      expected = punctuation === '{' ? 'nameOrEnd' : 'valueOrEnd';
    } else if (punctuation === undefined) {
      expected = 'commaOrEnd';
    } else {
      return start;
    }
  }
}
