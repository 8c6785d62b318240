/**
 * The founding nodes agree on the cluster id before they create replicas, so that no Raft message of an earlier cluster
 * with the same name reaches them. The first of them by name decides, and the others wait for it.
 *
 * Invariants:
 * 1. The first founder reports an id only once it has saved it. The others take an id only from the first founder.
 * 2. The first founder takes an id that another founder has, because it may have lost its disk since it generated it.
 * 3. It generates an id only if every founder supports that. Otherwise the manager generates one later.
 */
import { type NodeId, type Random, randomId } from '../../../base/index.js';
import type { ClusterMap, FoundingResponse } from '../../../protocol/wire/index.js';

type ClusterIdDecision =
  | { readonly type: 'undecided' }
  /** A founder does not support ids, so the cluster starts without one. */
  | { readonly type: 'without-id' }
  | { readonly type: 'with-id'; readonly id: string };

/** Reads the field `clusterId` of a founder's response. */
function decisionOf(clusterId: FoundingResponse['clusterId']): ClusterIdDecision {
  if (clusterId === null) return { type: 'undecided' };
  return clusterId === undefined ? { type: 'without-id' } : { type: 'with-id', id: clusterId };
}

const isUndecided = ({ clusterId }: FoundingResponse): boolean => decisionOf(clusterId).type === 'undecided';

export class ClusterIdAgreement {
  private readonly firstFounder: NodeId;

  /** `random` is undefined if this node must stay below the feature level of scoped subjects. */
  constructor(
    { nodes }: ClusterMap,
    private readonly self: NodeId,
    private readonly responses: ReadonlyMap<NodeId, FoundingResponse>,
    private readonly random: Random | undefined,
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

  /** What this node tells the other founders, in the form that `decisionOf` reads. */
  get reportedId(): FoundingResponse['clusterId'] {
    const firstFounderResponse = this.responses.get(this.firstFounder);
    if (firstFounderResponse !== undefined && !isUndecided(firstFounderResponse)) return this.receivedId;
    return this.random === undefined ? undefined : null;
  }

  /** Requires a response from every other founder. */
  decide(): ClusterIdDecision {
    if (this.self !== this.firstFounder) return decisionOf(this.responses.get(this.firstFounder)?.clusterId);
    if (this.random !== undefined && [...this.responses.values()].every(isUndecided))
      return { type: 'with-id', id: randomId(this.random).toString('hex') };
    return decisionOf(this.receivedId);
  }
}
