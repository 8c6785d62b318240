/** Fallbacks and advice of commands when shards have lost their majority. */
import { hasCode, noMajorityCodes, RingraftError } from '../../../base/index.js';
import type { ClusterClient } from '../../../protocol/calls/index.js';
import { type ClusterMap, withNormalizedBuckets } from '../../../protocol/wire/index.js';
import { fetchMap } from '../../../router/admin-tasks/index.js';
import type { Context } from '../frame/context.js';

/** Returns whether a read failed because no leader, or no replica, responded. */
export const isNoMajorityError = (error: unknown): error is RingraftError => hasCode(error, noMajorityCodes);

/** Appends advice to the error if a lost majority may have caused it. */
export function withMajorityAdvice(error: unknown, advice: string): unknown {
  if (!isNoMajorityError(error)) return error;
  const { code, message, happened, fields } = error;
  return new RingraftError(code, `${message}; ${advice}`, { happened, fields, cause: error });
}

const missingNodesAdvice =
  'run `kvctl status` to see which nodes are down or cut off, and start them or repair the network';

const lostMajorityAdvice = (advice: string): string =>
  `${missingNodesAdvice}. Until then, ${advice}. If the nodes are permanently lost, see \`kvctl cluster recover\``;

export const backupAdvice = (directory: string): string =>
  lostMajorityAdvice(`\`kvctl backup create --consistency one ${directory}\` saves what the remaining replicas have`);

export const exportAdvice = lostMajorityAdvice(
  '`kvctl export --consistency one` saves what the remaining replicas have',
);

const readAdvice = lostMajorityAdvice('`--consistency one` reads from the remaining replicas');

const noReplicaLeftAdvice =
  'if a shard has no replica left, `kvctl export --consistency one --partial` saves the other shards, and `kvctl cluster recover` continues with them';

/** Adds to the error of a read what to do when no leader responds. */
export const withReadAdvice = (error: unknown, { args }: Context): unknown =>
  withMajorityAdvice(error, args.consistency === 'one' ? noReplicaLeftAdvice : readAdvice);

export const withWriteAdvice = (error: unknown): unknown => withMajorityAdvice(error, missingNodesAdvice);

/** Fetches a node's copy of the cluster map, which needs no manager. */
export async function fetchNodeMap({ timeoutMs, cluster }: Context, client: ClusterClient): Promise<ClusterMap> {
  const { map } = await client.map(timeoutMs);
  // A map of epoch 0 comes from the node's configuration and lacks the buckets that were created since.
  if (map.epoch > 0) return withNormalizedBuckets(map);
  throw new RingraftError(
    'NO_LEADER',
    `the node that responded has not received the map of cluster ${cluster} yet. Start the other nodes, and retry`,
  );
}

/**
 * Fetches the manager's map. Without a manager, or with `--consistency one`, returns a node's copy and warns on stderr.
 * A copy cannot show that something is missing, so the lack of a manager is an error unless the copy `suffices`.
 */
export async function fetchMapWithFallback(
  context: Context,
  client: ClusterClient,
  suffices = (_nodeMap: ClusterMap) => true,
): Promise<ClusterMap> {
  const { args, io, timeoutMs } = context;
  let noManagerError: unknown;
  if (args.consistency !== 'one') {
    try {
      return withNormalizedBuckets(await fetchMap(client, timeoutMs));
    } catch (error) {
      if (!isNoMajorityError(error)) throw error;
      noManagerError = error;
    }
  }
  const map = await fetchNodeMap(context, client);
  if (noManagerError !== undefined && !suffices(map)) throw noManagerError;
  const reason = args.consistency === 'one' ? '' : 'no manager responds, so this is ';
  io.err.write(`kvctl: possibly stale: ${reason}a node's copy of the cluster map\n`);
  return map;
}
