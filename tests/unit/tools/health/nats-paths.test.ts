/**
 * Goal: each broken nats-server and route is named once, and a node behind one is not called down.
 * Method: nodes whose status a test sets.
 */
import test from '#ava';
import { nodeId, RingraftError, shardId } from '../../../../src/base/index.js';
import type { NatsPathsStatus, NodeStatus } from '../../../../src/protocol/wire/index.js';
import { findingText } from '../../../../src/tools/cli/diagnostics/findings.js';
import { checkNatsPaths } from '../../../../src/tools/health/nats-paths.js';
import { checkShardHealth, type ShardReplicaReport } from '../../../../src/tools/health/shard.js';
import { aClusterMap, aMapShard } from '../../../support/builders/maps.js';
import { aNode, aShard } from '../../../support/builders/statuses.js';
import { aNodeView, aView, fakeManager } from '../../../support/builders/views.js';
import { FakeClient, fastForwardClock, kvctl } from '../../../support/fakes/fake-client.js';

const ids = ['n1', 'n2', 'n3'].map(nodeId);
const paths = (fields: Partial<NatsPathsStatus> = {}) => ({ nats: { brokenServers: [], brokenRoutes: [], ...fields } });
const route = (from: string, to: string) => paths({ brokenRoutes: [{ from, to }] });
const cutOff = (server: string, peer: string): Partial<NodeStatus> => ({
  ...paths({ server }),
  reception: { role: 'withdrawn', cutOffFrom: [nodeId(peer)] },
});
const oddServer = paths({ brokenServers: [{ server: 'a\nb', state: 'slow' }] });

const cases: readonly (readonly [string, readonly Partial<NodeStatus>[], RegExp])[] = [
  ['a server with a control character', [oddServer, oddServer, oddServer], /^nats-server a\S+b responds late[^(]*$/],
  ['a route in both directions', [route('s2', 's1'), route('s1', 's2'), route('s1', 's2')], /between s1 and s2[^(]*$/],
  [
    'a route in one direction',
    [route('s2', 's1'), paths(), route('s2', 's1')],
    /from s2 to s1 .* only \(seen by n1.* n3\)/,
  ],
  ['a route between pinned nodes', [cutOff('s1', 'n2'), cutOff('s2', 'n1')], /between s1 and s2/],
  ['a route to an unknown server', [cutOff('s1', 'n2')], /between s1 and the server of n2/],
  ['a route that is also inferred', [cutOff('s1', 'n2'), {}, route('s2', 's1')], /from s2 to s1/],
];

for (const [name, statuses, text] of cases) {
  test(`${name} is one finding`, (t) => {
    const findings = checkNatsPaths(ids.map((id, at) => ({ id, state: 'up', status: aNode(id, [], statuses[at]) })));
    t.is(findings.length, 1);
    t.regex(findings.map(findingText).join(), text);
  });
}

type Absence = {
  readonly absent: readonly string[];
  readonly error: 'UNREACHABLE' | 'TIMEOUT';
  readonly hasDied?: true;
};

/** The leader n1 is among the absent nodes. If they have died, they did so just before the command. */
async function runWithout(command: string, { absent, error, hasDied }: Absence, hasManager = true) {
  const clock = fastForwardClock();
  const startMs = clock.nowMs();
  const statusOf = (id: string): NodeStatus => {
    if (absent.includes(id)) throw new RingraftError(error, 'no response');
    const heardAgoMs = hasDied ? clock.nowMs() - startMs : 150;
    const peers = absent.map((peer) => ({ nodeId: nodeId(peer), heardAgoMs, isSilent: false }));
    return aNode(
      id,
      [7, 0].map((shard) => aShard({ shardId: shardId(shard) })),
      { ...paths(), peers },
    );
  };
  const map = aClusterMap(ids, [aMapShard({ id: shardId(7), arcStart: 0, arcEnd: 2 ** 32 }, ids)]);
  const noManager = () => {
    throw new RingraftError('NO_LEADER', 'no manager');
  };
  const onManage = !hasManager ? noManager : fakeManager([aView(ids.map((id) => aNodeView(id)))]);
  const client = Object.assign(new FakeClient(), {
    clusterMap: { map, leaders: [ids[0]] },
    statusOf,
    onManage,
    hasSingleServer: false,
  });
  const { code, out, err } = await kvctl(command.split(' '), { client, clock });
  return { code, text: `${out}${err}` };
}

const absences: readonly Absence[] = [
  { absent: ['n1'], error: 'UNREACHABLE' },
  { absent: ['n1', 'n2'], error: 'TIMEOUT' },
];

for (const command of ['status --check --shards', 'cluster status', 'node ls', 'shard info 7']) {
  test(`${command} tells a node that peers hear from one that has just died, with the same exit code`, async (t) => {
    for (const absence of absences) {
      const heard = await runWithout(command, absence);
      t.regex(heard.text, /n1 runs, but cannot be reached/);
      t.notRegex(heard.text, /\bdown\b|(has|have) no leader|no majority|recover|replace/);
      const dead = await runWithout(command, { ...absence, hasDied: true });
      t.notRegex(dead.text, /cannot be reached|out of reach/);
      t.is(heard.code, dead.code);
    }
  });
}

test('cluster status does not call a manager that is out of reach missing', async (t) => {
  const { code, text } = await runWithout('cluster status', { absent: ['n1'], error: 'UNREACHABLE' }, false);
  t.is(code, 5);
  t.regex(text, /no manager can be reached/);
});

test('the verdict does not blame NATS for a slow node while no path is reported broken', async (t) => {
  const { text } = await runWithout('status', { absent: ['n2'], error: 'TIMEOUT' });
  t.regex(text, /^\w+: n2 does not respond\./m);
  const { text: outage } = await runWithout('status', { absent: ['n1', 'n2'], error: 'TIMEOUT' });
  t.regex(outage, /n1 and n2 do not respond\..* may be unavailable\./s);
});

test('shard info reports a lost majority, although one replica is only out of reach', (t) => {
  const typesWith = (third: ShardReplicaReport['state']) =>
    checkShardHealth([
      { nodeId: nodeId('n1'), state: 'down', isHeardByPeers: true, replica: undefined },
      { nodeId: nodeId('n2'), state: 'down', replica: undefined },
      { nodeId: nodeId('n3'), state: third, replica: third === 'up' ? aShard({}) : undefined },
    ]).map(({ type }) => type);
  t.deepEqual([typesWith('up')[0], typesWith('down')[0]], ['noLeaderInReach', 'noLeader']);
});
