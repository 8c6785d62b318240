/** Tells consumers when the subjects that they deliver to get or lose their subscribers on the leaf connection. */
import type { LeafPort } from '../../../protocol/transport/index.js';

/** Bounds the work for a reply subject, which the client chooses. */
const maxPrefixTokens = 32;

/** Whether the server announces a subscription for this reply subject: the subject itself, or one that ends in wildcards. */
export function reachesInbox(leaf: LeafPort, replyTo: string): boolean {
  if (leaf.reaches(replyTo)) return true;
  const tokens = replyTo.split('.');
  let prefix = '';
  return tokens
    .slice(0, -1)
    .slice(0, maxPrefixTokens)
    .some((token, at) => {
      prefix += at === 0 ? token : `.${token}`;
      return leaf.reaches(`${prefix}.>`) || leaf.reaches(prefix + '.*'.repeat(tokens.length - at - 1));
    });
}

export class Interest {
  private readonly all = new Set<() => void>();
  private readonly bySubject = new Map<string, Set<() => void>>();

  constructor(leaf: LeafPort) {
    leaf.onChange = (subject) => {
      for (const listener of (subject === undefined ? this.all : this.bySubject.get(subject)) ?? []) listener();
    };
  }

  /**
   * The listener is also called when the connection fails or returns, in the order of these calls. Returns the function that
   * stops listening.
   */
  listen(subjects: readonly string[], listener: () => void): () => void {
    this.all.add(listener);
    for (const subject of subjects)
      this.bySubject.set(subject, (this.bySubject.get(subject) ?? new Set<() => void>()).add(listener));
    return () => {
      this.all.delete(listener);
      for (const subject of subjects) {
        const sharing = this.bySubject.get(subject);
        if (sharing?.delete(listener) === true && sharing.size === 0) this.bySubject.delete(subject);
      }
    };
  }
}
