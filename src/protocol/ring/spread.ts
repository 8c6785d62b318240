/**
 * Determines which nodes may take another replica of one shard, given the bounds of their failure domains. It uses
 * plain mutable typed arrays, because a plan queries it hundreds of millions of times.
 *
 * A domain claims its lower bound from its ancestors even while it is empty, so a node is admitted only if the shard
 * can still be completed.
 */
import { domainTreeOf, type FailureDomain, type PlacementNode } from './domains.js';

const noDomain = -1;

export class DomainSpread {
  /** The zone of each node. Zones are numbered from 0. */
  readonly zoneOf: Int32Array;
  /** The parent of each domain. This and the next three arrays are indexed by domain number. */
  private readonly parentDomain: Int32Array;
  private readonly minReplicas: Int32Array;
  private readonly maxReplicas: Int32Array;
  /** For each domain, the replicas that its child domains and nodes hold, or reserve through their lower bounds. */
  private readonly claimedReplicas: Int32Array;
  /** The innermost domain of each node. `zoneDomains` has the domain of each zone. */
  private readonly innermostDomain: Int32Array;
  private readonly zoneDomains: number[] = [];
  /**
   * Whether a host reserves replicas through a lower bound, which happens with too few hosts. Such a host may admit a
   * replica in a zone that is full for other hosts.
   */
  private hasHostClaims = false;
  private readonly placedNodes: number[] = [];

  constructor(nodes: readonly PlacementNode[], replication: number) {
    this.zoneOf = new Int32Array(nodes.length);
    this.innermostDomain = new Int32Array(nodes.length);
    const flatDomains: { readonly domain: FailureDomain; readonly parentDomain: number }[] = [];
    const registerDomain = (domain: FailureDomain, parentDomain: number): void => {
      const domainIndex = flatDomains.push({ domain, parentDomain }) - 1;
      if (domain.kind === 'zone') this.zoneDomains.push(domainIndex);
      if (domain.kind === 'host' && domain.minReplicas > 0) this.hasHostClaims = true;
      for (const child of domain.children) {
        if (typeof child === 'number')
          [this.innermostDomain[child], this.zoneOf[child]] = [domainIndex, this.zoneDomains.length - 1];
        else registerDomain(child, domainIndex);
      }
    };
    registerDomain(domainTreeOf(nodes, replication), noDomain);
    this.parentDomain = Int32Array.from(flatDomains, ({ parentDomain }) => parentDomain);
    this.minReplicas = Int32Array.from(flatDomains, ({ domain }) => domain.minReplicas);
    this.maxReplicas = Int32Array.from(flatDomains, ({ domain }) => domain.maxReplicas);
    this.claimedReplicas = new Int32Array(flatDomains.length);
    for (const { domain, parentDomain } of flatDomains)
      if (parentDomain !== noDomain) (this.claimedReplicas[parentDomain] as number) += domain.minReplicas;
  }

  /** Resets the state for another shard. */
  clear(): void {
    for (let node = this.placedNodes.pop(); node !== undefined; node = this.placedNodes.pop()) {
      let domainIndex = this.innermostDomain[node] as number;
      while (
        domainIndex !== noDomain &&
        (this.claimedReplicas[domainIndex] as number)-- > (this.minReplicas[domainIndex] as number)
      )
        domainIndex = this.parentDomain[domainIndex] as number;
    }
  }

  add(node: number): void {
    this.placedNodes.push(node);
    let domainIndex = this.innermostDomain[node] as number;
    while (
      domainIndex !== noDomain &&
      ++(this.claimedReplicas[domainIndex] as number) > (this.minReplicas[domainIndex] as number)
    )
      domainIndex = this.parentDomain[domainIndex] as number;
  }

  admits(node: number): boolean {
    return this.hasCapacity(this.innermostDomain[node] as number) && !this.placedNodes.includes(node);
  }

  /** Adds the admissible nodes in order, and returns them. */
  addAdmissible(nodes: readonly number[]): readonly number[] {
    return nodes.filter((node) => {
      const isAdmitted = this.admits(node);
      if (isAdmitted) this.add(node);
      return isAdmitted;
    });
  }

  /** Returns false if no node of the zone can be admitted. */
  canAdmitInZone(zone: number): boolean {
    return this.hasHostClaims || this.hasCapacity(this.zoneDomains[zone] as number);
  }

  private hasCapacity(domain: number): boolean {
    for (let domainIndex = domain; domainIndex !== noDomain; domainIndex = this.parentDomain[domainIndex] as number) {
      const claimedReplicas = this.claimedReplicas[domainIndex] as number;
      if (claimedReplicas < (this.minReplicas[domainIndex] as number)) return true;
      if (claimedReplicas >= (this.maxReplicas[domainIndex] as number)) return false;
    }
    return true;
  }
}
