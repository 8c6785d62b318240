/** Manager responses for tests. The defaults describe a small healthy cluster. */
import { newestFeatureLevel, nodeId, shardId } from '../../../src/base/index.js';
import type {
  ClusterView,
  ManagerAnswer,
  ManagerRequest,
  MoveView,
  NodeView,
} from '../../../src/protocol/wire/index.js';
import { defaultClusterSettings } from './maps.js';

export const aNodeView = (id: string, fields: Partial<NodeView> = {}): NodeView => ({
  id: nodeId(id),
  zone: `z${id.slice(1)}`,
  weight: 1,
  condition: 'up',
  liveness: 'alive',
  lastHeardAgoMs: 40,
  replicas: 1,
  leaving: 0,
  preferredLeaders: 0,
  ...fields,
});

export const aView = (nodes: readonly NodeView[], fields: Partial<ClusterView> = {}): ClusterView => ({
  epoch: 42,
  manager: nodeId('n1'),
  nodes,
  moves: [],
  waitingMoves: 0,
  problems: [],
  settings: defaultClusterSettings,
  replication: 3,
  level: { current: newestFeatureLevel, highest: newestFeatureLevel, heldAt: null, behind: [] },
  load: { windowMs: 30_000, isComplete: false, nodes: [], shards: [] },
  placement: { problems: [], warnings: [], spareBytes: {}, meanShardBytes: 0 },
  ...fields,
});

export const threeNodes = (): NodeView[] => ['n1', 'n2', 'n3'].map((id) => aNodeView(id));

export const aMove = (fields: Partial<MoveView> = {}): MoveView => ({
  shardId: shardId(7),
  from: [nodeId('n1')],
  to: [nodeId('n4')],
  phase: 'copying',
  ageMs: 1500,
  progress: { matchIndex: 50, lastIndex: 200 },
  ...fields,
});

type ViewOrError = ClusterView | Error;

/** A fake manager that returns the views in order, repeats the last one, and passes admin commands to `onCommand`. */
export function fakeManager(
  views: readonly ViewOrError[],
  onCommand: (request: ManagerRequest) => ManagerAnswer = () => ({ done: true, epoch: 43 }),
): (request: ManagerRequest) => ManagerAnswer {
  let at = 0;
  return (request) => {
    if (request.op !== 'view') return onCommand(request);
    const nextView = views[Math.min(at++, views.length - 1)] as ViewOrError;
    if (nextView instanceof Error) throw nextView;
    return { view: nextView };
  };
}
