/** What the cluster map says about where shards are led, and which nodes receive requests. */
import type { NodeId } from '../../../base/index.js';
import type { ClusterMap, Leadership, LeadersSetting } from './cluster-map.js';

/** A forced recovery or a removal may drop a node before the manager has named another. */
const nodeIfInMap = ({ nodes }: ClusterMap, node: NodeId | undefined): NodeId | undefined =>
  nodes.some(({ id }) => id === node) ? node : undefined;

/** The node that should lead every data shard. Undefined while leaders are spread. */
export const leadingNodeOf = (map: ClusterMap): NodeId | undefined =>
  map.leadership?.mode === 'packed' ? nodeIfInMap(map, map.leadership.node) : undefined;

/** The node that takes the shards when the leading node stops or dies, if there is one. */
export const successorOf = (map: ClusterMap): NodeId | undefined =>
  map.leadership?.mode === 'packed' ? nodeIfInMap(map, map.leadership.successor) : undefined;

/** Whether nodes may leave requests to a single receiver. */
export const allowsOneReceiver = (map: ClusterMap): boolean => map.settings.receivers !== 'all';

/** Whether the setting `leaders` allows packed leaders. */
export const canPackLeaders = (map: ClusterMap): boolean => (map.settings.leaders ?? 'spread') !== 'spread';

/** The mode of the leaders and its reason, for operators. */
export type LeadersView = {
  readonly setting: LeadersSetting;
  readonly mode: Leadership['mode'];
  readonly node: NodeId | null;
  readonly successor: NodeId | null;
  readonly reason: keyof typeof reasonTexts | 'setting';
  /** Completes "leaders are". */
  readonly message: string;
};

const reasonTexts = {
  fits: 'spreading the leaders would gain nothing at this load',
  load: 'one node was saturated',
  replicas: 'the shards are divided among the nodes, so no single node can lead them all',
  zones: 'no node in the preferred zone or region has a replica of every shard',
  pending: 'the manager packs the leaders once no replica is moving',
} as const;

function leadershipReasonOf(map: ClusterMap): LeadersView['reason'] {
  const { leadership, settings } = map;
  if (leadingNodeOf(map) !== undefined) return settings.leaders === 'auto' ? 'fits' : 'setting';
  if ((settings.leaders ?? 'spread') === 'spread') return 'setting';
  return leadership?.mode === 'spread' && leadership.reason !== 'setting' ? leadership.reason : 'pending';
}

export function leadersViewOf(map: ClusterMap): LeadersView {
  const { leadership, settings } = map;
  const { leaders: setting = 'spread' } = settings;
  const [node, successor, reason] = [leadingNodeOf(map) ?? null, successorOf(map) ?? null, leadershipReasonOf(map)];
  const placementText =
    node === null ? 'spread' : `packed on ${node}${successor === null ? '' : `, successor ${successor}`}`;
  const rateText =
    leadership && 'operationsPerSecond' in leadership ? ` at ${leadership.operationsPerSecond} operations/s` : '';
  const message = `${placementText} (leaders=${setting}${reason === 'setting' ? '' : `: ${reasonTexts[reason]}${rateText}`})`;
  return { setting, mode: node === null ? 'spread' : 'packed', node, successor, reason, message };
}
