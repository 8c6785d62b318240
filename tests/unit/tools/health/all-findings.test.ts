/**
 * Goal: `status`, `cluster status` and the console show each finding once, and the commands keep their exit codes.
 * Method: nodes whose status a test sets.
 */
import test from '#ava';
import { nodeId, shardId } from '../../../../src/base/index.js';
import { ClusterHealth } from '../../../../src/protocol/health/index.js';
import { type NodeStatus, type NodeView, slowDiskMessage } from '../../../../src/protocol/wire/index.js';
import { clusterGauges } from '../../../../src/tools/cli/commands/monitoring/exporter.js';
import { findingText } from '../../../../src/tools/cli/diagnostics/findings.js';
import { summarizeCluster } from '../../../../src/tools/console/cluster-summary.js';
import { aClusterMap, aMapShard } from '../../../support/builders/maps.js';
import { aLeader, aNode, aShard } from '../../../support/builders/statuses.js';
import { aNodeView, aView, fakeManager } from '../../../support/builders/views.js';
import { FakeClient, kvctl } from '../../../support/fakes/fake-client.js';

const ids = ['n1', 'n2', 'n3'].map(nodeId);
const map = aClusterMap(ids, [aMapShard({ id: shardId(7), arcStart: 0, arcEnd: 2 ** 32 }, ids)]);
const difference = { sides: [ids.slice(0, 2), ids.slice(2)], isDecided: true } as never;

type Case = {
  readonly text: RegExp;
  /** What n1 reports, and what the manager has heard from it. */
  readonly status: Partial<NodeStatus>;
  readonly facts?: Partial<NodeView['facts']>;
  readonly reported?: readonly string[];
  /** The exit codes of `status` and `cluster status`. */
  readonly codes: readonly [number, number];
};

const slow = { writeMs: 740, othersWriteMs: 3, isSlow: true };
const stalled = { ...slow, isStalled: true } as const;

const cases: Record<string, Case> = {
  'a slow disk': {
    text: /its disk/,
    status: { diskSpeed: slow },
    reported: [slowDiskMessage('n1', { ...slow, writeMs: 700 })],
    codes: [0, 1],
  },
  'a stalled disk': {
    text: /its disk/,
    status: { diskSpeed: stalled },
    reported: [slowDiskMessage('n1', stalled)],
    codes: [1, 1],
  },
  'a stalled disk that the manager does not know of': {
    text: /its disk/,
    status: { diskSpeed: stalled },
    codes: [1, 1],
  },
  'a wrong clock': { text: /clock of n1/, status: { counters: { clockErrorMs: 9000 } }, codes: [0, 0] },
  'full memory': { text: /^n1 has reached its memory limit/, status: { counters: { memoryFull: 1 } }, codes: [0, 0] },
  'a rebuilt state': { text: /delete state.damaged/, status: { counters: { damagedStateKept: 1 } }, codes: [0, 0] },
  'denied subjects': {
    text: /^n1 does not serve kv.>/,
    status: { unserved: [{ cause: 'denied', text: 'kv.>' }] },
    codes: [1, 0],
  },
  'a broken nats-server': {
    text: /^nats-server s2/,
    status: { nats: { brokenServers: [{ server: 's2', state: 'unreachable' }], brokenRoutes: [] } },
    codes: [0, 0],
  },
  'a broken leaf link': { text: /no port/, status: { leafProblem: 'no port' }, codes: [1, 0] },
  'a node that nobody hears': {
    text: /^n2 responds/,
    status: { peers: [{ nodeId: 'n2', heardAgoMs: 9000, isSilent: true } as never] },
    codes: [1, 1],
  },
  'a full log': {
    text: /cannot write its log/,
    status: { wal: { ...aNode('n1', []).wal, isFull: true } },
    codes: [1, 1],
  },
  'a diverged mirror': {
    text: /^mirror m/,
    status: { mirrors: [{ bucket: 'm', problem: 'diverged', isDiverged: true } as never] },
    codes: [1, 0],
  },
  'a full disk': {
    text: /disk of n1/,
    status: { disk: { state: 'full', freeBytes: 5, reserveBytes: 10 } },
    facts: { diskRoom: 'full', diskFreeBytes: 7 },
    codes: [1, 1],
  },
  'a diverged shard': {
    text: /differ/,
    status: { shards: [aLeader({ difference }), aLeader({ shardId: shardId(0) })] },
    facts: { differingShards: 1 },
    codes: [1, 1],
  },
};

for (const [name, { text, status, facts, reported = [], codes }] of Object.entries(cases)) {
  test(`${name} is shown once by each tool`, async (t) => {
    const statusOf = (id: string): NodeStatus => {
      const shards = [7, 0].map((shard) => (id === 'n1' ? aLeader : aShard)({ shardId: shardId(shard) }));
      return aNode(id, shards, id === 'n1' ? status : {});
    };
    const nodeViews = ids.map((id) => aNodeView(id, id === 'n1' && facts ? { facts: facts as never } : {}));
    const view = { ...aView(nodeViews), problems: reported };
    const clusterMap = { map, leaders: [nodeId('n1')] };
    const client = Object.assign(new FakeClient(), { clusterMap, statusOf, onManage: fakeManager([view]) });
    const results = [
      await kvctl(['status', '-o', 'json'], { client }),
      await kvctl(['cluster', 'status', '-o', 'json'], { client }),
    ];
    const [{ findings }, { problems, warnings }] = results.map(({ out }) => JSON.parse(String(out)));
    const nodes = ids.map((id) => ({ id, state: 'up', status: statusOf(id) }) as const);
    const activity = { rates: new Map(), changes: [], nodeEvents: [], hotKeys: { keys: [], advice: [] } };
    const summary = summarizeCluster({ ...clusterMap, ...activity, nodes, view, wallMs: 0 }, findingText);
    const lists: string[][] = [
      findings.map(({ message }: { message: string }) => message),
      [...problems, ...warnings],
      summary.findings.map((finding) => finding.text),
    ];
    t.deepEqual(
      lists.map((list) => list.filter((line) => text.test(line)).length),
      [1, 1, 1],
    );
    t.deepEqual(
      results.map(({ code }) => code),
      [...codes],
    );
  });
}

test('the gauge of problems counts a node with several diverged shards once', (t) => {
  const nodes = ids.map((id) => {
    const shards = [7, 0].map((shard) => (id === 'n1' ? aLeader : aShard)({ shardId: shardId(shard), difference }));
    return { id, state: 'up', status: aNode(id, shards) } as const;
  });
  const view = aView(ids.map((id) => aNodeView(id, id === 'n1' ? { facts: { differingShards: 2 } as never } : {})));
  t.is(clusterGauges(new ClusterHealth(map, nodes), view).find(({ name }) => name === 'problems')?.value, 1);
});

test('the console shows a problem once that several nodes report', (t) => {
  const mirrors = [{ bucket: 'm', problem: 'diverged', isDiverged: true } as never];
  const nodes = ids.map((id) => ({ id, state: 'up', status: aNode(id, [], { mirrors }) }) as const);
  const activity = { rates: new Map(), changes: [], nodeEvents: [], hotKeys: { keys: [], advice: [] } };
  const observation = { map, leaders: [], ...activity, nodes, view: undefined, wallMs: 0 };
  t.is(summarizeCluster(observation, findingText).findings.filter(({ text }) => /^mirror m/.test(text)).length, 1);
});
