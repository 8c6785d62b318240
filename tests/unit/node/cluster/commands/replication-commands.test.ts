/**
 * Goal: admin commands about replication, hosts and regions do what they say or are refused with a reason, and the
 * status reports what a failure would cost.
 */
import test from '#ava';
import { isRingraftError, newestFeatureLevel, nodeId, systemShardId } from '../../../../../src/base/index.js';
import { checkConfigMatchesCluster, foundingMap } from '../../../../../src/node/cluster/bootstrap/founding-map.js';
import * as orders from '../../../../../src/node/cluster/commands/admin-commands.js';
import { applyChange } from '../../../../../src/node/cluster/map/map-changes.js';
import type { ChangeDraft } from '../../../../../src/node/cluster/map/map-keeper.js';
import {
  planMovesIgnoringSpace,
  replicaNodesOf,
  withTargetNodes,
} from '../../../../../src/node/cluster/placement/planning.js';
import { initHash } from '../../../../../src/protocol/ring/index.js';
import type { ClusterMap, MapNode, RequestedBucketSettings } from '../../../../../src/protocol/wire/index.js';
import { failureDomainWarnings } from '../../../../../src/tools/health/failure-domains.js';
import { defaultClusterSettings, defaultRaftTimings } from '../../../../support/builders/maps.js';

test.before(() => initHash());

type Said = Partial<Pick<MapNode, 'zone' | 'host' | 'region'>>;

const founded = (nodes: readonly Said[], replication = 3, bucket: RequestedBucketSettings = {}): ClusterMap =>
  foundingMap({
    cluster: 'test',
    shards: 4,
    replication,
    nodes: nodes.map((said, at) => ({ id: nodeId(`n${at + 1}`), zone: 'z', weight: 1, ...said })),
    buckets: [{ name: 'carts', id: 1, ...bucket }],
    management: defaultClusterSettings,
    raft: defaultRaftTimings,
  });

const running = (...given: Parameters<typeof founded>): ClusterMap => ({
  ...founded(...given),
  epoch: 1,
  level: newestFeatureLevel,
});
const five: readonly Said[] = [{}, {}, {}, {}, {}];
const inRegions = (...regions: string[]): Said[] => regions.map((region) => ({ region }));
const onHosts = (...hosts: string[]): Said[] => hosts.map((host) => ({ host }));

const after = (map: ClusterMap, draft: ChangeDraft | undefined): ClusterMap =>
  applyChange(map, { ...(draft as ChangeDraft), epoch: map.epoch + 1, atMs: 0 });

function respond(run: () => unknown): string {
  try {
    run();
    return 'done';
  } catch (error) {
    return isRingraftError(error) ? `${error.code} ${error.message}` : String(error);
  }
}

const resized = (map: ClusterMap, replication: number): string =>
  respond(() => orders.changeSettings(map, { replication }));
const joined = (map: ClusterMap, said: Said) =>
  orders.joinNode(map, {
    op: 'join',
    node: { id: 'n9', zone: 'z', weight: 1, level: newestFeatureLevel, ...said },
  });

test('replication is 1, 3 or 5, and needs that many nodes up', (t) => {
  t.is(resized(running(five), 5), 'done');
  t.is(resized(running(five), 4), 'BAD_REQUEST replication must be 1, 3 or 5, not 4');
  const map = after(running(five), orders.drainNode(running(five), 'n5'));
  t.is(
    resized(map, 5),
    'BAD_REQUEST cannot change the replication factor to 5: the cluster has only 4 nodes up. Add nodes first',
  );
});

test("replication stays if a leaderless bucket's quorums would not fit, or a strict bucket's would not overlap", (t) => {
  const leaderless = (requested: RequestedBucketSettings, replication = 3) =>
    running(five, replication, { mode: 'leaderless', ...requested });
  t.regex(
    resized(leaderless({ writeQuorum: 1 }), 1),
    /factor to 1: leaderless bucket carts has write quorum 1 and read quorum 2/,
  );
  t.is(resized(leaderless({ writeQuorum: 1, readQuorum: 1 }), 1), 'done');
  t.regex(resized(leaderless({ strict: true }), 5), /factor to 5: strict bucket carts .* could miss a write/);
  t.is(resized(leaderless({ strict: true, writeQuorum: 3, readQuorum: 3 }), 5), 'done');
  t.is(resized(leaderless({ strict: true }, 1), 3), 'done');
});

test('a configuration may name any replication once an admin command has set it', (t) => {
  const map = after(running(five), orders.changeSettings(running(five), { replication: 5 }));
  t.is(map.replication, 5);
  for (const replication of [3, 5])
    t.is(
      respond(() => checkConfigMatchesCluster(founded(five, replication), map)),
      'done',
    );
});

test('a shard that is gaining replicas cannot be stopped or moved manually', (t) => {
  const map = running(five);
  const growing = {
    ...map,
    system: withTargetNodes(
      map.system,
      map.nodes.map(({ id }) => id),
    ),
  };
  t.like(growing.system, { adding: 2, leaving: [] });
  t.regex(
    respond(() => orders.cancelMove(growing, 0, undefined)),
    /^CONFLICT .* is part of the change to replication factor 5/,
  );
});

test('hosts and regions are set, validated and removed', (t) => {
  const map = running(five);
  const set = (on: ClusterMap, said: Said) => orders.setNodeAttributes(on, { op: 'setNode', node: 'n1', ...said });
  const named = after(map, set(map, { host: 'm1', region: 'eu' }));
  t.like(named.nodes[0], { host: 'm1', region: 'eu' });
  t.is(set(named, { host: 'm1' }), undefined);
  t.like(after(named, set(named, { zone: 'b' })).nodes[0], { zone: 'b', host: 'm1', region: 'eu' });
  t.deepEqual(after(named, set(named, { host: '', region: '' })).nodes, map.nodes);
  t.regex(
    respond(() => set(map, { host: 'M 1' })),
    /^BAD_REQUEST invalid host ".*": use up to 63 lower-case/,
  );
  t.regex(
    respond(() => joined(map, { region: 'E.U' })),
    /^BAD_REQUEST invalid region ".*": use up to 63 lower-case/,
  );
  t.like(joined(map, { host: 'm2', region: 'us' })?.nodes?.[0], { host: 'm2', region: 'us' });
  t.regex(
    respond(() => joined(running(inRegions('eu', 'us', 'us')), {})),
    /in the regions eu, us: start n9 with --region/,
  );
});

test('the system shard moves to a newly added third region', (t) => {
  const two = running(inRegions('eu', 'eu', 'us', 'us'));
  t.false(planMovesIgnoringSpace(two).some(({ shardId }) => shardId === systemShardId));
  const homes =
    planMovesIgnoringSpace(after(two, joined(two, { region: 'asia' }))).find(({ shardId }) => shardId === systemShardId)
      ?.replicaNodes ?? [];
  t.deepEqual(
    homes.filter((id) => !replicaNodesOf(two.system).includes(id)),
    ['n9'],
  );
});

test('a status says what the loss of a host or a region would stop', (t) => {
  const warnings = (nodes: readonly Said[], replication = 3): string =>
    failureDomainWarnings(running(nodes, replication)).join('\n');
  t.is(warnings(five), '');
  t.is(warnings(onHosts('a', 'a', 'b', 'c')), '');
  t.is(warnings(inRegions('eu', 'eu', 'us', 'us', 'asia'), 5), '');
  t.is(
    warnings(onHosts('a', 'a', 'b')),
    '5 of 5 shards have several replicas on one host (a), and become unavailable if it fails. Separating the replicas requires 3 hosts, but the cluster has 2',
  );
  t.regex(
    warnings(onHosts('a', 'a', 'b', 'b', 'c'), 5),
    /one host \(a, b\)\. Separating the replicas requires 5 hosts, but the cluster has 3$/,
  );
  t.regex(
    warnings(inRegions('eu', 'eu', 'us')),
    /^5 of 5 shards have their majority in one region \(eu\), .* has 2 regions and 3 replicas$/,
  );
  t.is(
    warnings([...inRegions('eu', 'us'), {}]),
    'replicas are not spread over regions, because some nodes have no region: n3. Set it with `kvctl node set NODE --region NAME`',
  );
  t.regex(
    warnings([{ host: 'a', zone: 'x' }, ...onHosts('a', 'b', 'c')]),
    /same host \(a\) have different zones or regions/,
  );
});
