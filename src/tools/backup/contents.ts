/** Copies the contents of a backup from the shards' checkpoints into its files. */
import type { RingraftClient } from '../../client/core/index.js';
import type { DecidedAttempt } from '../../protocol/wire/index.js';
import { type ClusterIdentity, checkSameCluster, identityOf } from './cluster-identity.js';
import { Copying, type CopyingParts, linesOf, streamOf } from './copying.js';
import type { Cut } from './cut.js';
import { leaderlessStream } from './leaderless-keys.js';
import type { Unfinished } from './unfinished.js';

type TransactionLine = { readonly attempt: string; readonly isOpen?: boolean; readonly branch?: number };

/** Returns, for each shard, the cross-shard transactions that were prepared there and already decided at the cut. */
export async function decidedAt(
  parts: Pick<CopyingParts, 'client' | 'clock' | 'signal'>,
  { name, copies }: Cut,
): Promise<ReadonlyMap<number, readonly DecidedAttempt[]>> {
  const branches = new Map<string, number>();
  const open = new Map<number, Set<string>>();
  for (const copy of copies) {
    const attempts = new Set<string>();
    open.set(copy.shardId, attempts);
    for (const line of await linesOf<TransactionLine>(streamOf(parts, name, copy, 'transactions'))) {
      if (line.branch === undefined) attempts.add(line.attempt);
      else branches.set(line.attempt, line.branch);
    }
  }
  return new Map(
    [...open].map(([shardId, attempts]) => [shardId, [...branches].filter(([attempt]) => attempts.has(attempt))]),
  );
}

export type ContentsParts = CopyingParts & {
  readonly client: RingraftClient;
  /** Called when all keys of a shard have been copied. */
  readonly onShard: () => void;
  /** If true, leaderless buckets are skipped. A restore takes them from an earlier backup. */
  readonly isLedAlone?: boolean;
};

/** Returns the nodes that did not respond while leaderless buckets were read. */
export async function copyContents(parts: ContentsParts, unfinished: Unfinished): Promise<readonly string[]> {
  const { onShard, isLedAlone = false } = parts;
  const { cut } = unfinished;
  const copying = new Copying(parts, unfinished);
  const decided = await decidedAt(parts, cut);
  const { whole, buckets } = unfinished.manifest;
  const wanted = { whole: whole?.buckets, buckets: buckets.map(({ id }) => id) };
  const of = (part: 'leases' | 'keys' | 'settled' | 'gone', copies = cut.copies) =>
    copies.map((copy) => streamOf(parts, cut.name, copy, part, { ...wanted, decided: decided.get(copy.shardId) }));
  await copying.copy('leases', of('leases'));
  await copying.copy('keys', of('keys'), onShard);
  await copying.copy('keys', of('settled'));
  const changed = cut.copies.filter(({ since }) => since !== undefined);
  await copying.copy('gone', of('gone', changed));
  return isLedAlone ? [] : copyLeaderless(parts, unfinished, copying);
}

/** Copies the leaderless buckets. Returns the nodes that did not respond. */
export async function copyLeaderless(
  parts: CopyingParts & Pick<ContentsParts, 'client'>,
  unfinished: Unfinished,
  copying = new Copying(parts, unfinished),
): Promise<readonly string[]> {
  const silent = new Set<string>();
  const leaderless = unfinished.manifest.buckets.filter(({ mode }) => mode === 'leaderless');
  if (leaderless.length === 0) return [];
  const nodes = await nodesUp(parts.client, unfinished.manifest);
  await copying.copy(
    'merging',
    leaderless.map((bucket) =>
      leaderlessStream(parts, nodes, bucket, (some) => {
        for (const node of some) silent.add(node);
      }),
    ),
  );
  // These keys are not read from the checkpoints of the cut, so a cluster that took over the name would serve its own.
  checkSameCluster(unfinished.manifest, identityOf((await parts.client.map()).map));
  return [...silent].sort();
}

async function nodesUp(client: Pick<RingraftClient, 'map'>, expected: ClusterIdentity): Promise<readonly string[]> {
  const { map } = await client.map();
  checkSameCluster(expected, identityOf(map));
  return map.nodes.filter(({ condition }) => condition === 'up').map(({ id }) => id);
}
