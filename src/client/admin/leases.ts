/** Collects the leases of a bucket from the leaders of its shards. */
import type { ListedLease } from '../../protocol/wire/index.js';
import type { RingraftClient } from '../core/index.js';

export type BucketLeases = {
  /** Sorted by name. */
  readonly leases: readonly (Omit<ListedLease, 'name'> & { readonly name: Buffer })[];
  /** The nodes that did not respond. The leases of the shards that they lead are missing. */
  readonly silent: readonly string[];
  /** Whether a node has more leases than it can list. */
  readonly isCut: boolean;
};

export async function fetchLeases(client: RingraftClient, bucket: string, timeoutMs: number): Promise<BucketLeases> {
  const { id } = await client.bucketNamed(bucket);
  const { map } = await client.map(timeoutMs);
  const nodes = [
    ...new Set(map.shards.flatMap(({ replicas, leaving }) => [...replicas.map(({ nodeId }) => nodeId), ...leaving])),
  ];
  const answers = await Promise.allSettled(nodes.map((node) => client.leases(node, id, timeoutMs)));
  const heard = answers.flatMap((answer) => (answer.status === 'fulfilled' ? [answer.value] : []));
  const leases = heard
    .flatMap((answer) => answer.leases)
    .map(({ name, ...facts }) => ({ name: Buffer.from(name, 'base64'), ...facts }))
    .sort((one, other) => Buffer.compare(one.name, other.name));
  const silent = nodes.filter((_, at) => answers[at]?.status === 'rejected');
  return { leases, silent, isCut: heard.some(({ more }) => more) };
}
