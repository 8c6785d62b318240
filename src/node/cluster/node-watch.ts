/** The manager's view of node liveness, which the failure detector supplies. */
import type { NodeId } from '../../base/index.js';
import type { Liveness, NodeFacts } from '../../protocol/wire/index.js';

export type NodeLiveness = {
  readonly state: Liveness;
  /** How long the node has been in that state, as observed locally. */
  readonly durationMs: number;
  /** Null if the node was never heard from. */
  readonly lastHeardAgoMs: number | null;
  readonly metadata: NodeFacts | undefined;
};

export type NodeWatch = { livenessOf(node: NodeId): NodeLiveness };
