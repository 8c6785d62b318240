/** Asks the nodes for the snapshots of replica moves. The manager knows only log positions, which stand still meanwhile. */
import { isRingraftError, systemShardId } from '../../../base/index.js';
import type { WithAdmin } from '../../../protocol/calls/index.js';
import type { ClusterView, MoveView, NodeStatus } from '../../../protocol/wire/index.js';
import { type MoveSnapshotProgress, snapshotProgressOf } from '../../health/index.js';

const statusTimeoutMs = 1000;

type NodeStatusClient = WithAdmin<'nodeStatus'>;

/** `snapshot` is present only while one is being sent. */
export type MoveWithSnapshot = MoveView & { readonly snapshot?: MoveSnapshotProgress };

export type ViewWithSnapshots = Omit<ClusterView, 'moves'> & { readonly moves: readonly MoveWithSnapshot[] };

/** A node that does not respond is left out. */
export async function statusesOfLiveNodes(
  client: NodeStatusClient,
  { nodes }: ClusterView,
): Promise<readonly NodeStatus[]> {
  const fetchStatus = (id: string): Promise<NodeStatus[]> =>
    // Naming a shard keeps the response small.
    client.admin.nodeStatus(id, statusTimeoutMs, systemShardId).then(
      (status) => [status],
      (error: unknown) => (isRingraftError(error) ? [] : Promise.reject(error)),
    );
  return (
    await Promise.all(nodes.filter(({ liveness }) => liveness === 'alive').map(({ id }) => fetchStatus(id)))
  ).flat();
}

export async function withSnapshotProgress(client: NodeStatusClient, view: ClusterView): Promise<ViewWithSnapshots> {
  if (!view.moves.some(({ phase }) => phase === 'copying')) return view;
  const statuses = await statusesOfLiveNodes(client, view);
  const moves = view.moves.map((move) => {
    const snapshot = snapshotProgressOf(move, statuses);
    return snapshot === undefined ? move : { ...move, snapshot };
  });
  return { ...view, moves };
}
