/**
 * Checks convergence by reading each key from each of its replicas separately. Once nothing is in flight, all replicas
 * of a key must be equal.
 */
import { type Clock, isRingraftError, pause } from '../../../../src/base/index.js';
import type { RingraftClient } from '../../../../src/client/core/index.js';
import { look, type MergingName } from './buckets.js';

const pollMs = 250;
const timeoutMs = 2000;
const atOnce = 64;

/** The values on each node, or undefined for a node that did not respond. */
type Held = Readonly<Record<string, readonly string[] | undefined>>;

/** The values that all replicas hold or, if they differ, the values of each. */
export type Agreed = { readonly values: readonly string[] } | { readonly differing: Held };

const textOf = (values: readonly string[] | undefined): string =>
  values === undefined ? 'no answer' : JSON.stringify([...values].sort());

export class ConvergenceCheck {
  private homes: ReadonlyMap<number, readonly string[]> = new Map();

  constructor(
    private readonly clock: Clock,
    /** One client per node, which sends requests to that node only. */
    private readonly clients: ReadonlyMap<string, RingraftClient>,
    private readonly shardOf: (key: string) => number,
    private readonly convergenceTimeoutMs: number,
  ) {}

  async close(): Promise<void> {
    await Promise.all([...this.clients.values()].map((client) => client.close().catch(() => {})));
  }

  /** Polls until the replicas of every key are equal or the timeout expires. Results are in the order of `keys`. */
  async untilEqual(bucket: MergingName, keys: readonly string[]): Promise<readonly Agreed[]> {
    const [anyClient] = this.clients.values();
    const { map } = await (anyClient as RingraftClient).map();
    this.homes = new Map(map.shards.map(({ id, replicas }) => [id, replicas.map(({ nodeId }) => nodeId)]));
    const found: Agreed[] = new Array(keys.length);
    let open = [...keys.keys()];
    for (const deadlineMs = this.clock.nowMs() + this.convergenceTimeoutMs; ; await pause(this.clock, pollMs)) {
      for (let from = 0; from < open.length; from += atOnce) {
        const some = open.slice(from, from + atOnce);
        await Promise.all(
          some.map(async (at) => {
            found[at] = await this.agreedOn(bucket, keys[at] as string);
          }),
        );
      }
      open = open.filter((at) => 'differing' in (found[at] as Agreed));
      if (open.length === 0 || this.clock.nowMs() > deadlineMs) return found;
    }
  }

  private async agreedOn(bucket: MergingName, key: string): Promise<Agreed> {
    const nodes = this.homes.get(this.shardOf(key)) ?? [];
    const all = await Promise.all(nodes.map(async (node) => [node, await this.heldBy(node, bucket, key)] as const));
    const [first, ...others] = all.map(([, values]) => values);
    const isEqual = first !== undefined && others.every((values) => textOf(values) === textOf(first));
    return isEqual ? { values: first } : { differing: Object.fromEntries(all) };
  }

  private async heldBy(node: string, bucket: MergingName, key: string): Promise<readonly string[] | undefined> {
    try {
      return (await look(this.clients.get(node) as RingraftClient, bucket, key, timeoutMs, true)).values;
    } catch (error) {
      if (isRingraftError(error)) return undefined;
      throw error;
    }
  }
}

export const differenceText = (held: Held): string =>
  Object.entries(held)
    .map(([node, values]) => `${node}: ${textOf(values)}`)
    .join(', ');
