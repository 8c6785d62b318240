/** Goal: a node counts as ready only while it takes part in all its shards, and the exit code says so. */
import test from '#ava';
import { RingraftError } from '../../../../../../src/base/index.js';
import type { ShardStatus } from '../../../../../../src/protocol/wire/index.js';
import {
  aLeader,
  aNode,
  clusterReporting,
  followerOnNode,
  type ReportedStatus,
} from '../../../../../support/builders/statuses.js';
import { aView, fakeManager, threeNodes } from '../../../../../support/builders/views.js';
import { type FakeClient, fastForwardClock, kvctl } from '../../../../../support/fakes/fake-client.js';

const second = (fields: Partial<ShardStatus> = {}): ReportedStatus => aNode('n2', [followerOnNode(2, fields)]);

function clusterOf(...told: readonly ReportedStatus[]): FakeClient {
  const client = clusterReporting(aNode('n1', [aLeader()]), ...told);
  client.onManage = fakeManager([aView(threeNodes())]);
  return client;
}

const ready = (client: FakeClient, ...argv: readonly string[]) =>
  kvctl(['node', 'ready', ...argv], { client, clock: fastForwardClock() });

test('every node is checked unless some are named', async (t) => {
  const client = clusterOf(second(), 'down');
  const all = await ready(client);
  t.regex(all.out.toString(), /^n1 is ready\nn2 is ready\nn3 is not ready: .* respond\n$/);
  t.is(all.code, 1);
  t.is((await ready(client, '--nodes', 'n1', '--nodes', 'n2')).out.toString(), 'n1 is ready\nn2 is ready\n');
  const two = await ready(client, 'n1', 'n2', '-o', 'json');
  t.is(two.code, 0, two.err);
  t.deepEqual(JSON.parse(two.out.toString()), {
    ready: true,
    nodes: [
      { node: 'n1', reason: null },
      { node: 'n2', reason: null },
    ],
  });
});

test('a responding node is not ready while a replica does not vote, is damaged or is unknown to the map', async (t) => {
  for (const [told, node, said] of [
    [second({ role: 'learner' }), 'n2', 'shard 7 .* vote yet'],
    [second({ role: 'damaged' }), 'n2', 'shard 7 is damaged'],
    [second(), 'n9', 'not a member .*'],
  ] as const) {
    const { code, out } = await ready(clusterOf(told, 'down'), node);
    t.regex(out.toString(), new RegExp(`^${node} is not ready: .*${said}\n$`));
    t.is(code, 1);
  }
});

test('--wait waits until the node is ready, across a manager failover', async (t) => {
  const client = clusterOf(second(), 'down');
  client.onManage = fakeManager([new RingraftError('NO_LEADER', 'an election'), aView(threeNodes())]);
  let polls = 0;
  const { statusOf } = client;
  client.statusOf = (id, shard) => {
    if (id === 'n2' && ++polls < 3) throw new RingraftError('UNREACHABLE', 'it starts');
    return statusOf?.(id, shard) as ReturnType<NonNullable<typeof statusOf>>;
  };
  const { code, out, err } = await ready(client, 'n2', '--wait');
  t.is(code, 0, err);
  t.is(out.toString(), 'n2 is ready\n');
  t.is(polls, 3);
});

test('--wait waits for the feature level to rise after an upgrade of all nodes', async (t) => {
  const client = clusterOf(second(), 'down');
  const { map } = client;
  let polls = 0;
  client.map = async (...args) => {
    const response = await map.apply(client, args);
    return ++polls < 3 ? { ...response, map: { ...response.map, level: 17 } } : response;
  };
  const { code, err } = await ready(client, 'n2', '--wait');
  t.is(code, 0, err);
  t.true(polls >= 3);
});

test('--wait-timeout says what is missing', async (t) => {
  const { code, err } = await ready(clusterOf(second(), 'down'), 'n3', '--wait-timeout', '2s');
  t.is(code, 6);
  t.regex(err, /timed out after 2s: n3 is not ready: .* respond/);
});
