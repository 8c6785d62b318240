/**
 * Goal: the headline, findings, tables, JSON and exit codes of `kvctl status` agree with each other and with `kvctl node
 * ready`. Method: a fake cluster whose nodes have random faults.
 */
import test from '#ava';
import { nodeId, RingraftError, replicaId, shardId } from '../../../../../../src/base/index.js';
import { allShards, type NodeStatus, type ShardStatus } from '../../../../../../src/protocol/wire/index.js';
import { aClusterMap, aMapNode, aMapShard } from '../../../../../support/builders/maps.js';
import { aNode, aPeer, aShard } from '../../../../../support/builders/statuses.js';
import { aNodeView, aView, fakeManager } from '../../../../../support/builders/views.js';
import { FakeClient, fastForwardClock, kvctl } from '../../../../../support/fakes/fake-client.js';
import { fc } from '../../../../../support/fast-check.js';

const replicaFaults: Record<string, Partial<ShardStatus>> = {
  damaged: { role: 'damaged', damage: 'a bad checksum' },
  learner: { role: 'learner', replicaId: replicaId(9) },
  candidate: { role: 'candidate', leaderNode: null },
  overdue: { role: 'follower', overdueEntries: 5 },
};
const nodeFaults: Record<string, Partial<NodeStatus>> = {
  full: { disk: { state: 'full', freeBytes: 0, reserveBytes: 1 } },
  leaf: { leafProblem: 'the login was refused' },
  empty: { shards: [] },
};
const faults = ['down', 'silent', 'snapshot', 'cutOff', ...Object.keys({ ...replicaFaults, ...nodeFaults })];

/** The first nodes hold the replicas, one for each of `states`. A further node is idle, drained and stopped, or receives a replica. */
function clusterOf(states: readonly string[], spare: 'idle' | 'drained' | 'receiving' = 'idle'): FakeClient {
  const homes = states.map((_, at) => nodeId(`n${at + 1}`));
  const last = nodeId('n9');
  const stateOf = (id: string) => states[homes.indexOf(nodeId(id))] ?? (spare === 'drained' ? 'down' : 'ok');
  const arc = { id: shardId(1), arcStart: 0, arcEnd: 2 ** 32 };
  const shard =
    spare === 'receiving' ? aMapShard(arc, homes.with(-1, last), { leaving: homes.slice(-1) }) : aMapShard(arc, homes);
  const nodes = [...homes.map((id) => aMapNode(id)), aMapNode(last, { condition: spare === 'drained' ? spare : 'up' })];
  const map = aClusterMap(homes, [shard], { nodes, replication: homes.length });
  const voters = homes.map((node, at) => ({
    node,
    replicaId: replicaId(at + 1),
    ...(stateOf(node) === 'snapshot' ? { needsSnapshot: true as const } : { lagBytes: 0 }),
  }));
  const client = new FakeClient();
  client.clusterMap = { map, leaders: [nodeId('n1')] };
  client.onManage = fakeManager([aView(nodes.map(({ id }) => aNodeView(id)))]);
  client.statusOf = (id) => {
    const state = stateOf(id);
    if (state === 'down' || state === 'silent')
      throw new RingraftError(state === 'down' ? 'UNREACHABLE' : 'TIMEOUT', state);
    if (id === last) return aNode(id, spare === 'receiving' ? [aShard({ shardId: shard.id, role: 'learner' })] : []);
    const own = { replicaId: replicaId(Number(id[1])), ...(id === 'n1' && { role: 'leader' as const, voters }) };
    const replicas = allShards(map).map((each) => aShard({ shardId: each.id, ...own, ...replicaFaults[state] }));
    const peers = homes.filter((peer) => peer !== id).map((peer) => aPeer(peer, 1, stateOf(peer) === 'cutOff'));
    return aNode(id, replicas, { peers, ...nodeFaults[state] });
  };
  return client;
}

async function run(client: FakeClient, line: string) {
  const { code, out, err } = await kvctl(line.split(' '), { client, clock: fastForwardClock() });
  return { code, text: out.toString(), err };
}

test('no part of the status contradicts another', async (t) => {
  const state = fc.oneof({ weight: 2, arbitrary: fc.constant('ok') }, fc.constantFrom(...faults));
  const states = fc.constantFrom(1, 3, 5).chain((length) => fc.array(state, { minLength: length, maxLength: length }));
  const property = fc.property(states, fc.constantFrom('idle', 'drained', 'receiving'), async (drawn, spare) => {
    const client = clusterOf(drawn, spare);
    const { code, text } = await run(client, 'status');
    const checked = await run(client, 'status --check -o json');
    const ready = await run(client, 'node ready');
    const { verdict, healthy, leaderless, nodes } = JSON.parse(checked.text);
    const { margin } = verdict;
    const [sentence = ''] = text.split('\n');
    const rules = {
      headline: sentence.startsWith(verdict.sentence) && sentence.toLowerCase().startsWith(verdict.state),
      check: { 0: 'healthy', 1: 'degraded', 5: 'down' }[checked.code] === verdict.state,
      exitCode: code === checked.code,
      healthy: healthy === (verdict.state === 'healthy'),
      faultless: healthy || drawn.some((each) => each !== 'ok'),
      faulty: !healthy || drawn.slice(1).every((each) => each === 'ok'),
      nothingWrong: !healthy || (code === 0 && ready.code === 0 && !/problem:|REBUILDING/.test(text)),
      leaders: /has no (leader|majority)/.test(sentence) === text.includes('0 of 1 shards have a leader'),
      unled: leaderless === 0 || (code === 5 && nodes[0].leaders === 0),
      down: (verdict.state === 'down') === (margin === -1),
      noMargin: /no margin|one more failure [wc]ould stop/.test(sentence) === (margin === 0),
      survives: /survives? (\w+)/.exec(sentence)?.[1]?.replace('one', '1') === (margin > 0 ? `${margin}` : undefined),
      ready: ready.code !== 0 || margin === (drawn.length - 1) / 2,
    };
    for (const [name, holds] of Object.entries(rules)) if (!holds) throw new Error(`${name}:\n${text}${ready.text}`);
  });
  await t.notThrowsAsync(fc.assert(property, { numRuns: 60 }));
});

test('the status names no leading node while no shard has a leader', async (t) => {
  t.regex((await run(clusterOf(['down', 'down', 'ok']), 'status')).text, /^leaders: none$/m);
  t.regex((await run(clusterOf(['ok', 'down', 'ok']), 'status')).text, /^leaders: spread /m);
});

test('the cluster status does not count a stopped node as up', async (t) => {
  const client = clusterOf(['down', 'ok', 'ok']);
  client.onManage = fakeManager([aView([aNodeView('n1', { liveness: 'left' }), aNodeView('n2'), aNodeView('n3')])]);
  t.regex((await run(client, 'cluster status')).text, /^nodes +3: 1 stopped, 2 alive$/m);
});

test('every command names the node that waits for a snapshot', async (t) => {
  const client = clusterOf(['ok', 'ok', 'snapshot']);
  const reason = /n3 is not ready: its replica of the system shard needs a snapshot/;
  for (const [line, expected] of Object.entries({
    status: 1,
    'cluster status': 1,
    'node ready': 1,
  })) {
    const { code, text } = await run(client, line);
    t.is(code, expected, line);
    t.regex(text, reason);
  }
  t.regex((await run(client, 'node drain n2')).err, /^warning: keep n2 running until it is drained: .*n3: .* snapshot/);
  t.is((await run(client, 'node drain n3')).err, '');
});

test('a named node is ready without a manager, and while another node lags', async (t) => {
  const client = clusterOf(['ok', 'down', 'snapshot']);
  client.onManage = fakeManager([new RingraftError('NO_LEADER', 'there is no manager')]);
  t.like(await run(client, 'node ready n1'), { code: 0, text: 'n1 is ready\n' });
});

test('a refused leaf login degrades the cluster, and leaves the node ready', async (t) => {
  const client = clusterOf(['ok', 'leaf', 'ok']);
  t.regex(
    (await run(client, 'status')).text,
    /^Degraded: n2 serves no JetStream consumers\..*problem: n2 .* login was refused/s,
  );
  t.is((await run(client, 'node ready')).code, 0);
});

test('a cluster with one replica is ready and healthy, and says that it has no margin', async (t) => {
  for (const line of ['node ready', 'status --check']) {
    const { code, text } = await run(clusterOf(['ok']), line);
    t.is(code, 0);
    t.regex(text, /cluster has no margin/);
  }
});

test('ready nodes do not make a ready cluster while shards have too few replicas', async (t) => {
  const client = clusterOf(['ok']);
  const { map, leaders } = await client.map();
  client.clusterMap = { map: { ...map, replication: 3 }, leaders };
  for (const line of ['node ready', 'cluster status']) {
    const { code, text } = await run(client, line);
    t.is(code, 1);
    t.regex(text, /1 shard and the system shard have fewer than 3 caught-up replicas/);
  }
  t.is((await run(client, 'node ready n1')).code, 0);
});
