/**
 * The founding nodes agree on the cluster id before they create replicas, so that no Raft message of an earlier cluster
 * with the same name reaches them. The first of them by name decides, and the others wait for it.
 *
 * Invariants:
 * 1. The first founder reports an id only once it has saved it. The others take an id only from the first founder.
 * 2. The first founder takes an id that another founder has, because it may have lost its disk since it generated it.
 */
import { type NodeId, type Random, randomId } from '../../../base/index.js';
import type { ClusterMap, FoundingResponse } from '../../../protocol/wire/index.js';

export class ClusterIdAgreement {
  private readonly firstFounder: NodeId;

  constructor(
    { nodes }: ClusterMap,
    private readonly self: NodeId,
    private readonly responses: ReadonlyMap<NodeId, FoundingResponse>,
    private readonly random: Random,
  ) {
    this.firstFounder = nodes.map(({ id }) => id).sort()[0] as NodeId;
  }

  /** The id that this node has heard and must use. */
  private get receivedId(): string | undefined {
    for (const [node, { founding, clusterId }] of this.responses) {
      const isAuthoritative =
        founding !== 'established' && (this.self === this.firstFounder || node === this.firstFounder);
      if (isAuthoritative && typeof clusterId === 'string') return clusterId;
    }
    return undefined;
  }

  /** What this node tells the other founders. */
  get reportedId(): string | undefined {
    return this.self === this.firstFounder ? undefined : this.receivedId;
  }

  /** Requires a response from every other founder. Returns undefined until the first founder has decided. */
  decide(): string | undefined {
    return this.receivedId ?? (this.self === this.firstFounder ? randomId(this.random).toString('hex') : undefined);
  }
}
