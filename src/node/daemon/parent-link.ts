/** The IPC messages between a node's process and the supervisor that forked it. */
import type { NodeStatus } from '../../protocol/wire/index.js';
import type { Member } from './members.js';
import type { NodeView } from './node-pages.js';

/** The environment variable that holds the child's `Member` as JSON. */
export const memberVariable = 'RINGRAFT_MEMBER';

export type ParentMessage = { readonly type: 'status' };

export type ChildMessage =
  | { readonly type: 'serving' }
  /** The node has left the cluster and must not be restarted. */
  | { readonly type: 'left' }
  /** `status` is undefined if the node is not serving. */
  | { readonly type: 'status'; readonly status: NodeStatus | undefined };

export class ParentLink {
  private constructor(readonly member: Member) {}

  /** Returns undefined if this process was not forked by a kvd supervisor. */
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

  /** A failed send means that the parent is gone, which `whenGone` reports. */
  private tell(word: ChildMessage): void {
    process.send?.(word, undefined, {}, () => {});
  }
}
