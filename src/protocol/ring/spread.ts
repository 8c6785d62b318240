/**
 * Determines which nodes may take another replica of one shard, given the bounds of their failure domains. It uses
 * plain mutable typed arrays, because a plan queries it hundreds of millions of times.
 *
 * A domain claims its lower bound from its ancestors even while it is empty, so a node is admitted only if the shard
 * can still be completed.
 */
import { type Domain, domainsOf, type PlacementNode } from './domains.js';

const outside = -1;

export class Spread {
  /** The zone of each node. Zones are numbered from 0. */
  readonly zoneOf: Int32Array;
  /** The parent of each domain. This and the next three arrays are indexed by domain number. */
  private readonly around: Int32Array;
  private readonly least: Int32Array;
  private readonly most: Int32Array;
  /** For each domain, the replicas that its child domains and nodes hold, or reserve through their lower bounds. */
  private readonly claimed: Int32Array;
  /** The innermost domain of each node. `zones` has the domain of each zone. */
  private readonly innermost: Int32Array;
  private readonly zones: number[] = [];
  /**
   * Whether a host reserves replicas through a lower bound, which happens with too few hosts. Such a host may admit a
   * replica in a zone that is full for other hosts.
   */
  private hasHostClaims = false;
  private readonly held: number[] = [];

  constructor(nodes: readonly PlacementNode[], replication: number) {
    this.zoneOf = new Int32Array(nodes.length);
    this.innermost = new Int32Array(nodes.length);
    const all: { readonly domain: Domain; readonly around: number }[] = [];
    const enter = (domain: Domain, around: number): void => {
      const number = all.push({ domain, around }) - 1;
      if (domain.kind === 'zone') this.zones.push(number);
      if (domain.kind === 'host' && domain.least > 0) this.hasHostClaims = true;
      for (const part of domain.parts) {
        if (typeof part === 'number') [this.innermost[part], this.zoneOf[part]] = [number, this.zones.length - 1];
        else enter(part, number);
      }
    };
    enter(domainsOf(nodes, replication), outside);
    this.around = Int32Array.from(all, ({ around }) => around);
    this.least = Int32Array.from(all, ({ domain }) => domain.least);
    this.most = Int32Array.from(all, ({ domain }) => domain.most);
    this.claimed = new Int32Array(all.length);
    for (const { domain, around } of all) if (around !== outside) (this.claimed[around] as number) += domain.least;
  }

  /** Resets the state for another shard. */
  clear(): void {
    for (let node = this.held.pop(); node !== undefined; node = this.held.pop()) {
      let at = this.innermost[node] as number;
      while (at !== outside && (this.claimed[at] as number)-- > (this.least[at] as number))
        at = this.around[at] as number;
    }
  }

  add(node: number): void {
    this.held.push(node);
    let at = this.innermost[node] as number;
    while (at !== outside && ++(this.claimed[at] as number) > (this.least[at] as number))
      at = this.around[at] as number;
  }

  admits(node: number): boolean {
    return this.hasCapacity(this.innermost[node] as number) && !this.held.includes(node);
  }

  /** Adds the admissible nodes in order, and returns them. */
  addSome(nodes: readonly number[]): readonly number[] {
    return nodes.filter((node) => {
      const isAdmitted = this.admits(node);
      if (isAdmitted) this.add(node);
      return isAdmitted;
    });
  }

  /** Returns false if no node of the zone can be admitted. */
  mayAdmitIn(zone: number): boolean {
    return this.hasHostClaims || this.hasCapacity(this.zones[zone] as number);
  }

  private hasCapacity(domain: number): boolean {
    for (let at = domain; at !== outside; at = this.around[at] as number) {
      const claimed = this.claimed[at] as number;
      if (claimed < (this.least[at] as number)) return true;
      if (claimed >= (this.most[at] as number)) return false;
    }
    return true;
  }
}
