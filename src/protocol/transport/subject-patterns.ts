/** Compares NATS subjects with wildcards. `*` matches one token, and `>` one or more. */

function compareTokens(
  pattern: string,
  otherPattern: string,
  accepts: (patternToken: string, token: string) => boolean | 'rest',
): boolean {
  const patternTokens = pattern.split('.');
  const tokens = otherPattern.split('.');
  for (const [index, patternToken] of patternTokens.entries()) {
    const token = tokens[index];
    if (token === undefined) return false;
    const verdict = patternToken === '>' ? 'rest' : accepts(patternToken, token);
    if (verdict !== true) return verdict === 'rest';
  }
  return patternTokens.length === tokens.length;
}

/** In the subject of a message, wildcards are ordinary tokens. */
export const matchesSubject = (pattern: string, subject: string): boolean =>
  compareTokens(pattern, subject, (patternToken, token) => patternToken === token || patternToken === '*');

/** Whether `pattern` matches every subject that `otherPattern` matches. */
export const coversSubject = (pattern: string, otherPattern: string): boolean =>
  compareTokens(
    pattern,
    otherPattern,
    (patternToken, token) => patternToken === token || (patternToken === '*' && token !== '>'),
  );

/** Whether some subject matches both. */
export const overlapsSubject = (pattern: string, otherPattern: string): boolean =>
  compareTokens(pattern, otherPattern, (patternToken, token) =>
    token === '>' ? 'rest' : patternToken === token || patternToken === '*' || token === '*',
  );
