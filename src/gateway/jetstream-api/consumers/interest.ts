/** Tells consumers when the subjects that they deliver to get or lose their subscribers on the leaf connection. */
import type { LeafPort } from '../../../protocol/transport/index.js';

/** Bounds the work for a reply subject, which the client chooses. */
const maxPrefixTokens = 32;

/** Whether the server announces a subscription for this reply subject: the subject itself, or one that ends in wildcards. */
export function reachesInbox(leaf: LeafPort, replyTo: string): boolean {
  if (leaf.hasSubscriber(replyTo)) return true;
  const tokens = replyTo.split('.');
  let prefix = '';
  return tokens
    .slice(0, -1)
    .slice(0, maxPrefixTokens)
    .some((token, index) => {
      prefix += index === 0 ? token : `.${token}`;
      return leaf.hasSubscriber(`${prefix}.>`) || leaf.hasSubscriber(prefix + '.*'.repeat(tokens.length - index - 1));
    });
}

export class InterestTracker {
  private readonly allListeners = new Set<() => void>();
  private readonly listenersBySubject = new Map<string, Set<() => void>>();

  constructor(leaf: LeafPort) {
    leaf.onChange = (subject) => {
      for (const listener of (subject === undefined ? this.allListeners : this.listenersBySubject.get(subject)) ?? [])
        listener();
    };
  }

  /**
   * The listener is also called when the connection fails or returns, in the order of these calls. Returns the function that
   * stops listening.
   */
  listen(subjects: readonly string[], listener: () => void): () => void {
    this.allListeners.add(listener);
    for (const subject of subjects)
      this.listenersBySubject.set(
        subject,
        (this.listenersBySubject.get(subject) ?? new Set<() => void>()).add(listener),
      );
    return () => {
      this.allListeners.delete(listener);
      for (const subject of subjects) {
        const subjectListeners = this.listenersBySubject.get(subject);
        if (subjectListeners?.delete(listener) === true && subjectListeners.size === 0)
          this.listenersBySubject.delete(subject);
      }
    };
  }
}
