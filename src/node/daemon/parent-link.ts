/** What one of several processes and the process that started it say to each other. */
import type { NodeStatus } from '../../protocol/wire/index.js';
import type { Member } from './members.js';
import type { NodeView } from './node-pages.js';

/** Has the `Member` that the process is, as JSON. */
export const memberVariable = 'RINGRAFT_MEMBER';

export type ParentWord = { readonly type: 'status' };

export type ChildWord =
  | { readonly type: 'serving' }
  /** It is in the cluster no more, and is not to be started again. */
  | { readonly type: 'left' }
  /** undefined: it is not serving. */
  | { readonly type: 'status'; readonly status: NodeStatus | undefined };

export class ParentLink {
  private constructor(readonly member: Member) {}

  /** undefined: no kvd has started it. */
  static ofThisProcess(): ParentLink | undefined {
    const text = process.env[memberVariable];
    return text === undefined || process.send === undefined ? undefined : new ParentLink(JSON.parse(text) as Member);
  }

  whenGone(action: () => void): void {
    if (process.connected) process.once('disconnect', action);
    else action();
  }

  answerFrom(view: NodeView): void {
    process.on('message', () => this.tell({ type: 'status', status: view.status?.() }));
  }

  tellServing(): void {
    this.tell({ type: 'serving' });
  }

  tellLeft(): void {
    this.tell({ type: 'left' });
  }

  /** Where it fails the parent is gone, which `whenGone` tells. */
  private tell(word: ChildWord): void {
    process.send?.(word, undefined, {}, () => {});
  }
}
