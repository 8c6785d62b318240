/** Whether a permission for one NATS subject includes another subject. Both may have wildcards. Pure. */

/** `a.>` covers `a.b`, `a.*` and `a.b.>`. */
export function isCovered(subject: string, by: string): boolean {
  const [tokens, patterns] = [subject.split('.'), by.split('.')];
  for (const [at, pattern] of patterns.entries()) {
    const token = tokens[at];
    if (token === undefined) return false;
    if (pattern === '>') return true;
    if (token === '>' || (pattern !== '*' && pattern !== token)) return false;
  }
  return tokens.length === patterns.length;
}

/** Whether some subject matches both permissions. */
export function isOverlapping(one: string, other: string): boolean {
  const [tokens, others] = [one.split('.'), other.split('.')];
  for (const [at, token] of tokens.entries()) {
    const theirs = others[at];
    if (theirs === undefined) return false;
    if (token === '>' || theirs === '>') return true;
    if (token !== '*' && theirs !== '*' && token !== theirs) return false;
  }
  return tokens.length === others.length;
}
