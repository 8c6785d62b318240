/** Copies the contents of a backup from the shards' checkpoints into its files. */

import type { ClusterClient, ClusterMaps } from '../../../protocol/calls/index.js';
import type { DecidedAttempt } from '../../../protocol/wire/index.js';
import { type ClusterIdentity, checkSameCluster, identityOf } from '../cluster-identity.js';
import type { BackupCut } from './cut.js';
import { leaderlessStream } from './leaderless-keys.js';
import type { ProgressFile } from './progress-file.js';
import { type CopyingDeps, checkpointPartStream, readAllLines, StreamCopier } from './stream-copier.js';

type TransactionLine = { readonly attempt: string; readonly isOpen?: boolean; readonly branch?: number };

/** Returns, for each shard, the cross-shard transactions that were prepared there and already decided at the cut. */
export async function decidedTransactionsAt(
  deps: Pick<CopyingDeps, 'client' | 'clock' | 'signal'>,
  { name, copies: checkpoints }: BackupCut,
): Promise<ReadonlyMap<number, readonly DecidedAttempt[]>> {
  const branchByAttempt = new Map<string, number>();
  const openAttemptsByShard = new Map<number, Set<string>>();
  for (const checkpoint of checkpoints) {
    const attempts = new Set<string>();
    openAttemptsByShard.set(checkpoint.shardId, attempts);
    for (const line of await readAllLines<TransactionLine>(
      checkpointPartStream(deps, name, checkpoint, 'transactions'),
    )) {
      if (line.branch === undefined) attempts.add(line.attempt);
      else branchByAttempt.set(line.attempt, line.branch);
    }
  }
  return new Map(
    [...openAttemptsByShard].map(([shardId, attempts]) => [
      shardId,
      [...branchByAttempt].filter(([attempt]) => attempts.has(attempt)),
    ]),
  );
}

export type ContentsDeps = CopyingDeps & {
  readonly client: ClusterClient;
  /** Called when all keys of a shard have been copied. */
  readonly onShardCopied: () => void;
  /** If true, leaderless buckets are skipped. A restore takes them from an earlier backup. */
  readonly isLedAlone?: boolean;
};

/** Returns the nodes that did not respond while leaderless buckets were read. */
export async function copyContents(deps: ContentsDeps, progressFile: ProgressFile): Promise<readonly string[]> {
  const { onShardCopied, isLedAlone = false } = deps;
  const { cut } = progressFile;
  const copier = new StreamCopier(deps, progressFile);
  const decidedByShard = await decidedTransactionsAt(deps, cut);
  const { whole, buckets } = progressFile.manifest;
  const streamOptions = { whole: whole?.buckets, buckets: buckets.map(({ id }) => id) };
  const streamsOf = (part: 'leases' | 'keys' | 'settled' | 'gone', checkpoints = cut.copies) =>
    checkpoints.map((checkpoint) =>
      checkpointPartStream(deps, cut.name, checkpoint, part, {
        ...streamOptions,
        decided: decidedByShard.get(checkpoint.shardId),
      }),
    );
  await copier.copy('leases', streamsOf('leases'));
  await copier.copy('keys', streamsOf('keys'), onShardCopied);
  await copier.copy('keys', streamsOf('settled'));
  const incrementalCheckpoints = cut.copies.filter(({ since }) => since !== undefined);
  await copier.copy('gone', streamsOf('gone', incrementalCheckpoints));
  return isLedAlone ? [] : copyLeaderless(deps, progressFile, copier);
}

/** Copies the leaderless buckets. Returns the nodes that did not respond. */
export async function copyLeaderless(
  deps: CopyingDeps & Pick<ContentsDeps, 'client'>,
  progressFile: ProgressFile,
  copier = new StreamCopier(deps, progressFile),
): Promise<readonly string[]> {
  const silentNodes = new Set<string>();
  const leaderlessBuckets = progressFile.manifest.buckets.filter(({ mode }) => mode === 'leaderless');
  if (leaderlessBuckets.length === 0) return [];
  const nodes = await fetchUpNodeIds(deps.client, progressFile.manifest);
  await copier.copy(
    'merging',
    leaderlessBuckets.map((bucket) =>
      leaderlessStream(deps, nodes, bucket, (unresponsiveNodes) => {
        for (const node of unresponsiveNodes) silentNodes.add(node);
      }),
    ),
  );
  // These keys are not read from the checkpoints of the cut, so a cluster that took over the name would serve its own.
  checkSameCluster(progressFile.manifest, identityOf((await deps.client.map()).map));
  return [...silentNodes].sort();
}

async function fetchUpNodeIds(client: Pick<ClusterMaps, 'map'>, expected: ClusterIdentity): Promise<readonly string[]> {
  const { map } = await client.map();
  checkSameCluster(expected, identityOf(map));
  return map.nodes.filter(({ condition }) => condition === 'up').map(({ id }) => id);
}
