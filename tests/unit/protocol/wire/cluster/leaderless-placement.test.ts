/** Goal: a joint quorum does without a former replica only if that is lost. Method: one placement, with n1 in each condition. */
import test from '#ava';
import { type NodeId, nodeId } from '../../../../../src/base/index.js';
import { LeaderlessPlacement, type MapNode } from '../../../../../src/protocol/wire/index.js';

const nodeIds = ['n1', 'n2', 'n3', 'n4'].map(nodeId);

/** The quorums that n2, n3 and n4 make while n4 replaces n1, which does not respond. */
function quorumsWithoutFirst(condition: MapNode['condition']) {
  const nodes = nodeIds.map((id) => ({ id, condition: id === 'n1' ? condition : 'up' }) as MapNode);
  const shard = { replicas: nodeIds.slice(1).map((id) => ({ nodeId: id })), formerReplicas: nodeIds.slice(0, 3) };
  const responds = (id: NodeId): boolean => id !== 'n1';
  const placement = new LeaderlessPlacement(shard, nodes, (id) => !responds(id));
  return { write: placement.quorumMadeBy(responds), read: placement.readQuorumMadeBy(responds, responds) };
}

test('a quorum of all replicas needs a former replica that is up', (t) =>
  t.deepEqual(quorumsWithoutFirst('up'), { write: 2, read: 2 }));

test('only a write does without a silent former replica that is being drained', (t) =>
  t.deepEqual(quorumsWithoutFirst('draining'), { write: 3, read: 2 }));

test('reads and writes do without a former replica that is down', (t) =>
  t.deepEqual(quorumsWithoutFirst('down'), { write: 3, read: 3 }));
