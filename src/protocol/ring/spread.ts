/**
 * Which nodes may take a further replica of one shard, by the bounds of their domains. Plain, mutable typed arrays: a plan
 * asks hundreds of millions of times.
 *
 * A domain claims its lower bound of those around it, even while it is empty. So a node is admitted only where the shard
 * can still be completed.
 */
import { type Domain, domainsOf, type PlacementNode } from './domains.js';

const outside = -1;

export class Spread {
  /** Of each node, numbered from 0. */
  readonly zoneOf: Int32Array;
  /** By the numbers of domains. */
  private readonly around: Int32Array;
  private readonly least: Int32Array;
  private readonly most: Int32Array;
  /** What the parts of a domain hold or claim. */
  private readonly claimed: Int32Array;
  /** The domains of nodes, and of zones. */
  private readonly innermost: Int32Array;
  private readonly zones: number[] = [];
  /** With too few hosts: a host may have a claim in a zone that has no room for others. */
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

  /** Begins with another shard. */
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
    return this.hasRoom(this.innermost[node] as number) && !this.held.includes(node);
  }

  /** Adds those that are admitted, the first ones first; gives them. */
  addSome(nodes: readonly number[]): readonly number[] {
    return nodes.filter((node) => {
      const isAdmitted = this.admits(node);
      if (isAdmitted) this.add(node);
      return isAdmitted;
    });
  }

  /** False: no node of the zone is admitted. */
  mayAdmitIn(zone: number): boolean {
    return this.hasHostClaims || this.hasRoom(this.zones[zone] as number);
  }

  private hasRoom(domain: number): boolean {
    for (let at = domain; at !== outside; at = this.around[at] as number) {
      const claimed = this.claimed[at] as number;
      if (claimed < (this.least[at] as number)) return true;
      if (claimed >= (this.most[at] as number)) return false;
    }
    return true;
  }
}
