/** Compares NATS subjects with wildcards. `*` matches one token, and `>` one or more. */

function compare(pattern: string, other: string, accepts: (own: string, token: string) => boolean | 'rest'): boolean {
  const owns = pattern.split('.');
  const tokens = other.split('.');
  for (const [at, own] of owns.entries()) {
    const token = tokens[at];
    if (token === undefined) return false;
    const verdict = own === '>' ? 'rest' : accepts(own, token);
    if (verdict !== true) return verdict === 'rest';
  }
  return owns.length === tokens.length;
}

/** In the subject of a message, wildcards are ordinary tokens. */
export const matchesSubject = (pattern: string, subject: string): boolean =>
  compare(pattern, subject, (own, token) => own === token || own === '*');

/** Whether `pattern` matches every subject that `other` matches. */
export const covers = (pattern: string, other: string): boolean =>
  compare(pattern, other, (own, token) => own === token || (own === '*' && token !== '>'));

/** Whether some subject matches both. */
export const overlaps = (pattern: string, other: string): boolean =>
  compare(pattern, other, (own, token) => (token === '>' ? 'rest' : own === token || own === '*' || token === '*'));
