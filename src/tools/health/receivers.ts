/** Says which nodes receive plain requests, and what keeps the cluster from having one receiver. Pure. */
import type { NodeId } from '../../base/index.js';
import { shortList } from '../../base/text/index.js';
import {
  maxBucketsOfEveryNode,
  type NodeStatus,
  type ReceptionStatus,
  type StandbyObstacle,
} from '../../protocol/wire/index.js';

export type ReceiversView = {
  readonly nodes: readonly NodeId[];
  readonly standbys: readonly NodeId[];
  readonly message: string;
};

type Reporter = { readonly id: NodeId; readonly status?: Pick<NodeStatus, 'reception' | 'counters'> | undefined };

const manual = 'docs/deployment.md#the-leaf-link';

const obstacleTexts: Readonly<Record<StandbyObstacle, string>> = {
  noLeafLink: `jetstreamLeafServers is not set (${manual})`,
  leafNotBehind: `the leaf link does not work as a standby (${manual})`,
  leafRefused: `NATS denies the subscriptions of the leaf link (${manual})`,
  receiverUnheard: 'the leading node is not ready',
  routeCut: "a nats-server has no working route to the leading node's server",
  tooManyBuckets: `more than ${maxBucketsOfEveryNode} buckets are leaderless or available`,
  subscriptionLimit: 'max_subscriptions of NATS is too low',
  strays: 'nodes of another cluster receive requests too',
};

const reasonOf = ({ obstacle, leafProblem }: ReceptionStatus): string | undefined =>
  obstacle && (leafProblem ?? obstacleTexts[obstacle] ?? obstacle);

export function receiversOf(reporters: readonly Reporter[]): ReceiversView {
  const running = reporters.flatMap(({ id, status }): (ReceptionStatus & { id: NodeId })[] =>
    status === undefined ? [] : [{ id, role: 'receiver', ...status.reception }],
  );
  const where = (isWanted: (node: ReceptionStatus) => boolean) => running.filter(isWanted).map(({ id }) => id);
  const labelled = (label: string, ids: readonly NodeId[]) => (ids.length === 0 ? [] : [`${label}: ${shortList(ids)}`]);
  const nodes = where(({ role }) => role === 'receiver');
  const standbys = where(({ role }) => role === 'standby');
  const withdrawn = where(({ role }) => role === 'withdrawn');
  const writers = reporters.filter(({ status }) => status?.counters.jetstreamReceiver === 1).map(({ id }) => id);
  const reasons = [...new Set(running.flatMap((node) => reasonOf(node) ?? []))];
  const isEveryNode = nodes.length > 1 && nodes.length === reporters.length;
  const parts = [
    isEveryNode ? 'all nodes' : nodes.length === 0 ? 'none reachable' : shortList(nodes),
    ...labelled('standbys', standbys),
    ...labelled('JetStream writes', writers),
    ...labelled('cut off', withdrawn),
    ...labelled('unresponsive connections', [...new Set(running.flatMap(({ outvoted = [] }) => outvoted))]),
    ...reasons.map((reason) => `${shortList(where((node) => reasonOf(node) === reason))} cannot stand by: ${reason}`),
  ];
  return { nodes, standbys, message: parts.join('; ') };
}
