/** Whether a permission for one NATS subject includes another subject. Both may have wildcards. Pure. */

/** `a.>` covers `a.b`, `a.*` and `a.b.>`. */
export function isCovered(subject: string, permission: string): boolean {
  const [tokens, patterns] = [subject.split('.'), permission.split('.')];
  for (const [index, pattern] of patterns.entries()) {
    const token = tokens[index];
    if (token === undefined) return false;
    if (pattern === '>') return true;
    if (token === '>' || (pattern !== '*' && pattern !== token)) return false;
  }
  return tokens.length === patterns.length;
}

/** Whether some subject matches both permissions. */
export function isOverlapping(subject: string, otherSubject: string): boolean {
  const [tokens, otherTokens] = [subject.split('.'), otherSubject.split('.')];
  for (const [index, token] of tokens.entries()) {
    const otherToken = otherTokens[index];
    if (otherToken === undefined) return false;
    if (token === '>' || otherToken === '>') return true;
    if (token !== '*' && otherToken !== '*' && token !== otherToken) return false;
  }
  return tokens.length === otherTokens.length;
}
