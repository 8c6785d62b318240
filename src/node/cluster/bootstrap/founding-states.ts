/** Polls the other founding nodes for their bootstrap state. */
import type { NodeId } from '../../../base/index.js';
import type { NodeCalls } from '../../../protocol/transport/index.js';
import {
  adminSubject,
  type ClusterMap,
  type FoundingResponse,
  type FoundingState,
  isClusterId,
  type NodeResponse,
} from '../../../protocol/wire/index.js';

export class FoundingStatePoller {
  /** The latest response of each node. */
  readonly responses = new Map<NodeId, FoundingResponse>();
  private readonly otherFounders: readonly NodeId[];

  constructor(
    private readonly calls: NodeCalls,
    private readonly founding: ClusterMap,
    self: NodeId,
    private readonly isForeign: (response: FoundingResponse) => boolean = () => false,
  ) {
    this.otherFounders = founding.nodes.map(({ id }) => id).filter((id) => id !== self);
  }

  poll(): void {
    for (const node of this.otherFounders) {
      const subject = adminSubject(this.founding.cluster, node);
      this.calls.call(subject, { op: 'founding' }, (response) => this.onResponse(node, response));
    }
  }

  private onResponse(node: NodeId, { founding, clusterId, dataFormat }: NodeResponse): void {
    if (founding === undefined) return;
    const response = { founding, clusterId: isClusterId(clusterId) ? clusterId : undefined, dataFormat };
    if (!this.isForeign(response)) this.responses.set(node, response);
  }

  /** The founding nodes that wait for a new cluster with a kvd before this version, which names no data format. */
  get previousVersionNodes(): readonly NodeId[] {
    return [...this.responses].flatMap(([node, { founding, dataFormat }]) =>
      founding !== 'established' && dataFormat === undefined ? [node] : [],
    );
  }

  /** Whether every other founding node has responded with a wanted state. */
  allMatch(predicate: (state: FoundingState) => boolean): boolean {
    return this.otherFounders.every((node) => {
      const state = this.responses.get(node)?.founding;
      return state !== undefined && predicate(state);
    });
  }

  /** The responses so far, and the nodes that have not responded, as fields of a log line. */
  get heard(): { readonly heard: string; readonly missing: readonly NodeId[] } {
    return {
      heard: [...this.responses].map(([node, { founding }]) => `${node}: ${founding}`).join(', ') || 'no node',
      missing: this.otherFounders.filter((node) => !this.responses.has(node)),
    };
  }
}
