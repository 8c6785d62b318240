/**
 * The steps of a rolling upgrade, as operators do them: SIGTERM, the other program on the same
 * directory and configuration, then the next one once `kvctl cluster status` reports a healthy cluster.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { DirectClient } from '../../src/client/direct/index.js';
import { leadingNodeOf, type NodeStatus } from '../../src/protocol/wire/index.js';
import type { TestCluster } from '../support/cluster.js';
import { runKvctl } from './programs.js';
import type { Build } from './releases.js';

const pollIntervalMs = 250;
/** Only guards against a hang; it is not a performance threshold. */
const stepTimeoutMs = 180_000;

/** Unlike `until` of the fixture, it fails at once if `check` throws: no request may fail during an upgrade. */
export async function until(
  description: string,
  cluster: TestCluster,
  check: () => Promise<string | undefined>,
): Promise<void> {
  const deadlineMs = performance.now() + stepTimeoutMs;
  let unmetReason: string | undefined = 'nothing was seen';
  while (performance.now() < deadlineMs) {
    unmetReason = await check();
    if (unmetReason === undefined) return;
    await sleep(pollIntervalMs);
  }
  const logs = cluster.nodeIds.map((id) => cluster.logOf(id).slice(-3000)).join('\n');
  throw new Error(`${description}: not in time: ${unmetReason}\n${logs}`);
}

/** Waits until the build's `kvctl cluster status` exits with 0. */
export const untilHealthy = (cluster: TestCluster, build: Build): Promise<void> =>
  until('the cluster is healthy', cluster, async () => {
    const { code, stdout, stderr } = await runKvctl(build, cluster, ['cluster', 'status']);
    return code === 0 ? undefined : `exit code ${code}\n${stdout}${stderr}`;
  });

/** Returns the exit code of the replaced process. */
export async function replaceNode(cluster: TestCluster, id: string, build: Build): Promise<number | null> {
  const code = await cluster.signal(id, 'SIGTERM');
  cluster.kvd = build.kvd;
  cluster.startNode(id);
  // A manager that has not noticed the node's absence reports a healthy cluster before the new process runs.
  await cluster.untilLogged(id, '"serving"');
  await untilHealthy(cluster, build);
  return code;
}

const replicaOn = ({ shards }: NodeStatus, shardId: number) => shards.find((shard) => shard.shardId === shardId);

/**
 * Returns a shard that `leader` leads, after a transfer if necessary. It picks one that prefers this node, because
 * leadership returns to the preferred node after a while.
 */
async function shardLedBy(client: DirectClient, leader: string): Promise<number> {
  const { map } = await client.map();
  const shard = map.shards.find(({ replicas }) => replicas[0]?.nodeId === leader);
  if (shard === undefined) throw new Error(`no shard is at home on ${leader}`);
  await client.admin.transferLeader(shard.id, leader, stepTimeoutMs);
  return shard.id;
}

type SnapshotRoute = { readonly from: string; readonly to: string };

const maxCopyAttempts = 4;

/**
 * Makes `to` rebuild its replica of a shard that `from` leads, so that a snapshot goes from one to the other. A node whose
 * disk is slow for a moment gives up its leaderships, and another node then sends the snapshot. So this may take several attempts.
 */
export async function copyReplica(cluster: TestCluster, client: DirectClient, route: SnapshotRoute): Promise<void> {
  for (let attempt = 0; attempt < maxCopyAttempts; attempt++) {
    if (await tryCopy(cluster, client, route)) return;
    await cluster.untilSettled();
  }
  throw new Error(`${route.from} lost its leadership during each of ${maxCopyAttempts} copies to ${route.to}`);
}

/** Returns false if the snapshot came from a later leader. */
async function tryCopy(cluster: TestCluster, client: DirectClient, { from, to }: SnapshotRoute): Promise<boolean> {
  const shardId = await shardLedBy(client, from);
  const statuses = () => Promise.all([client.admin.nodeStatus(from), client.admin.nodeStatus(to)]);
  const [senderBefore, receiverBefore] = await statuses();
  const [senderReplica, oldReplica] = [replicaOn(senderBefore, shardId), replicaOn(receiverBefore, shardId)];
  let isSent = false;
  await client.admin.rebuildReplica(shardId, to, stepTimeoutMs);
  await until(`${to} has a new replica of shard ${shardId} from ${from}`, cluster, async () => {
    const [sender, receiver] = await statuses();
    const replica = replicaOn(receiver, shardId);
    if (replica === undefined || replica.replicaId === oldReplica?.replicaId || replica.role !== 'follower') {
      return JSON.stringify(replica) ?? 'no replica';
    }
    isSent = (sender.counters.snapshotsSent ?? 0) > (senderBefore.counters.snapshotsSent ?? 0);
    const isInstalled = (receiver.counters.snapshotsInstalled ?? 0) > (receiverBefore.counters.snapshotsInstalled ?? 0);
    const hasOtherLeader = senderReplica?.role !== 'leader' || replica.term !== senderReplica.term;
    return isSent || (isInstalled && hasOtherLeader) ? undefined : `${from} sent no snapshot`;
  });
  return isSent;
}

/** Transfers the leadership of a shard to the other node and back. */
export async function passLeadership(client: DirectClient, firstNode: string, secondNode: string): Promise<void> {
  const shardId = await shardLedBy(client, firstNode);
  await client.admin.transferLeader(shardId, secondNode, stepTimeoutMs);
  await client.admin.transferLeader(shardId, firstNode, stepTimeoutMs);
}

/** Waits until every node has trimmed its log, so that older data exists only in snapshots. */
export const untilTrimmed = (cluster: TestCluster, client: DirectClient): Promise<void> =>
  until('every log is trimmed', cluster, async () => {
    const statuses = await Promise.all(cluster.nodeIds.map((id) => client.admin.nodeStatus(id)));
    const untrimmedNodes = statuses
      .filter(({ counters }) => (counters.logTrims ?? 0) === 0)
      .map(({ nodeId }) => nodeId);
    return untrimmedNodes.length === 0 ? undefined : untrimmedNodes.join(', ');
  });

/** Waits until all nodes but the leading one are standbys, and returns that node. */
export async function untilOneReceiver(cluster: TestCluster, client: DirectClient): Promise<string> {
  let leadingNode: string | undefined;
  await until('only the leading node receives', cluster, async () => {
    leadingNode = leadingNodeOf((await client.map()).map);
    const statuses = await Promise.all(cluster.nodeIds.map((id) => client.admin.nodeStatus(id)));
    const isDone = statuses.every(
      ({ nodeId, reception }) => reception?.role === (nodeId === leadingNode ? 'receiver' : 'standby'),
    );
    return isDone ? undefined : `${leadingNode} leads: ${JSON.stringify(statuses.map(({ reception }) => reception))}`;
  });
  return leadingNode as string;
}
