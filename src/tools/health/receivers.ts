/** Says which nodes receive plain requests, and what keeps the cluster from having one receiver. Pure. */
import type { NodeId } from '../../base/index.js';
import { formatShortList } from '../../base/text/index.js';
import {
  maxAnyNodeBuckets,
  type NodeStatus,
  type ReceptionStatus,
  type StandbyObstacle,
} from '../../protocol/wire/index.js';

export type ReceiversView = {
  readonly nodes: readonly NodeId[];
  readonly standbys: readonly NodeId[];
  readonly message: string;
};

type ReceptionReport = {
  readonly id: NodeId;
  readonly status?: Pick<NodeStatus, 'reception' | 'counters'> | undefined;
};

const docsLink = 'docs/deployment.md#the-leaf-link';

const blockerMessages: Readonly<Record<StandbyObstacle, string>> = {
  noLeafLink: `jetstreamLeafServers is not set (${docsLink})`,
  leafNotBehind: `the leaf link does not work as a standby (${docsLink})`,
  leafRefused: `NATS denies the subscriptions of the leaf link (${docsLink})`,
  receiverUnheard: 'the leading node is not ready',
  routeCut: "a nats-server has no working route to the leading node's server",
  tooManyBuckets: `more than ${maxAnyNodeBuckets} buckets are leaderless or available`,
  subscriptionLimit: 'max_subscriptions of NATS is too low',
  strays: 'nodes of another cluster receive requests too',
};

const reasonOf = ({ obstacle, leafProblem }: ReceptionStatus): string | undefined =>
  obstacle && (leafProblem ?? blockerMessages[obstacle] ?? obstacle);

export function receiversOf(reports: readonly ReceptionReport[]): ReceiversView {
  const runningNodes = reports.flatMap(({ id, status }): (ReceptionStatus & { id: NodeId })[] =>
    status === undefined ? [] : [{ id, role: 'receiver', ...status.reception }],
  );
  const nodeIdsWhere = (predicate: (node: ReceptionStatus) => boolean) =>
    runningNodes.filter(predicate).map(({ id }) => id);
  const labelled = (label: string, ids: readonly NodeId[]) =>
    ids.length === 0 ? [] : [`${label}: ${formatShortList(ids)}`];
  const nodes = nodeIdsWhere(({ role }) => role === 'receiver');
  const standbys = nodeIdsWhere(({ role }) => role === 'standby');
  const withdrawn = nodeIdsWhere(({ role }) => role === 'withdrawn');
  const jetstreamWriters = reports.filter(({ status }) => status?.counters.jetstreamReceiver === 1).map(({ id }) => id);
  const reasons = [...new Set(runningNodes.flatMap((node) => reasonOf(node) ?? []))];
  const isEveryNode = nodes.length > 1 && nodes.length === reports.length;
  const clauses = [
    isEveryNode ? 'all nodes' : nodes.length === 0 ? 'none reachable' : formatShortList(nodes),
    ...labelled('standbys', standbys),
    ...labelled('JetStream writes', jetstreamWriters),
    ...labelled('cut off', withdrawn),
    ...labelled('unresponsive connections', [...new Set(runningNodes.flatMap(({ outvoted = [] }) => outvoted))]),
    ...reasons.map(
      (reason) => `${formatShortList(nodeIdsWhere((node) => reasonOf(node) === reason))} cannot stand by: ${reason}`,
    ),
  ];
  return { nodes, standbys, message: clauses.join('; ') };
}
