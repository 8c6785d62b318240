/** The IPC messages between a node's process and the supervisor that forked it. */
import type { NodeStatus } from '../../../protocol/wire/index.js';
import type { NodeHealthSource } from '../http-endpoints.js';
import type { NodeProcessSpec } from './node-processes.js';

/** The environment variable that holds the child's `NodeProcessSpec` as JSON. */
export const processSpecVariable = 'RINGRAFT_MEMBER';

export type ParentMessage = { readonly type: 'status' };

export type ChildMessage =
  | { readonly type: 'serving' }
  /** The node has left the cluster and must not be restarted. */
  | { readonly type: 'left' }
  /** `status` is undefined if the node is not serving. */
  | { readonly type: 'status'; readonly status: NodeStatus | undefined };

export class ParentLink {
  private constructor(readonly processSpec: NodeProcessSpec) {}

  /** Returns undefined if this process was not forked by a kvd supervisor. */
  static ofThisProcess(): ParentLink | undefined {
    const text = process.env[processSpecVariable];
    return text === undefined || process.send === undefined
      ? undefined
      : new ParentLink(JSON.parse(text) as NodeProcessSpec);
  }

  onDisconnect(action: () => void): void {
    if (process.connected) process.once('disconnect', action);
    else action();
  }

  serveStatusFrom(healthSource: NodeHealthSource): void {
    process.on('message', () => this.send({ type: 'status', status: healthSource.status?.() }));
  }

  reportServing(): void {
    this.send({ type: 'serving' });
  }

  reportLeft(): void {
    this.send({ type: 'left' });
  }

  /** A failed send means that the parent is gone, which `onDisconnect` reports. */
  private send(message: ChildMessage): void {
    process.send?.(message, undefined, {}, () => {});
  }
}
