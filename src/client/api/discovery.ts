/** Finds the cluster by NATS service discovery. Each node reports its cluster name and its public subjects. */
import { type Clock, pause, RingraftError } from '../../base/index.js';
import { type Bus, gather, hasMovedBy } from '../../protocol/transport/index.js';
import {
  clusterQueryOf,
  type DiscoveredNode,
  discoverySubject,
  everyCluster,
  parseDiscoveredNode,
} from '../../protocol/wire/index.js';
import { ClusterBinding } from './cluster-binding.js';

/** How long to wait after the first response, so that nodes of other clusters can respond too. */
const otherNodesWaitMs = 50;
/** Timeout of one attempt. The request or its response may be lost. */
const attemptTimeoutMs = 1000;
const retryDelayMs = 100;
/** "No responders" is final only the second time, because a NATS server learns of remote subscriptions with a delay. */
const maxNoResponderAttempts = 2;

/**
 * Rejects with UNREACHABLE if no node responds (early if there are no responders), and with CONFIG if there are several
 * clusters and `name` is undefined.
 */
export async function findCluster(
  bus: Bus,
  clock: Clock,
  timeoutMs: number,
  clusterName: string | undefined,
  isClosed = (): boolean => false,
): Promise<ClusterBinding> {
  const nodes = await findClusters(bus, clock, timeoutMs, clusterName, isClosed);
  const ownNodes = nodes.filter(({ cluster }) => cluster === (clusterName ?? cluster));
  checkSingleCluster(ownNodes);
  const binding = new ClusterBinding(ownNodes);
  if (bus.placer) bus.placer.cluster = binding.cluster;
  return binding;
}

/**
 * Returns the responses of the nodes of all clusters, once one of them matches `clusterName`. Rejects with UNREACHABLE
 * like `findCluster`. With `everyCluster`, any node matches, and those that withhold their prefix respond too.
 */
export async function findClusters(
  bus: Bus,
  clock: Clock,
  timeoutMs: number,
  clusterName: string | undefined,
  isClosed = (): boolean => false,
): Promise<readonly DiscoveredNode[]> {
  const checkOpen = (): void => {
    if (isClosed()) throw new RingraftError('CLOSED', 'the client is closed');
  };
  const requiredName = clusterName === everyCluster ? undefined : clusterName;
  if (bus.placer) bus.placer.cluster ??= requiredName;
  const deadlineMs = clock.nowMs() + timeoutMs;
  for (let noRespondersCount = 0; ;) {
    checkOpen();
    const remainingMs = deadlineMs - clock.nowMs();
    const responses = await queryNodes(bus, clock, Math.min(attemptTimeoutMs, remainingMs), clusterName);
    checkOpen();
    if (responses.includes(null)) noRespondersCount++;
    const nodes = responses.filter((response) => response !== null);
    if (nodes.some(({ cluster }) => cluster === (requiredName ?? cluster))) return nodes;
    const review = bus.placer?.review();
    if (noRespondersCount >= maxNoResponderAttempts && (await hasMovedBy(clock, review, deadlineMs)))
      noRespondersCount = 0;
    if (noRespondersCount >= maxNoResponderAttempts || clock.nowMs() + retryDelayMs >= deadlineMs)
      throw noNodesError(requiredName);
    await pause(clock, retryDelayMs);
  }
}

/** Null stands for "no responders". */
const queryNodes = (bus: Bus, clock: Clock, timeoutMs: number, clusterName: string | undefined) =>
  gather(bus, clock, {
    subject: discoverySubject,
    payload: Buffer.from(clusterQueryOf(clusterName)),
    timeoutMs,
    parse: ({ noResponders, payload }) => (noResponders ? null : parseDiscoveredNode(payload.toString())),
    waitMsAfter: untilOthersResponded(otherNodesWaitMs),
  });

/** Ends a discovery `waitMs` after its first response, or at once on null, which stands for "no responders". */
const untilOthersResponded =
  (waitMs: number) =>
  (response: unknown, count: number): number | undefined => {
    if (response === null) return 0;
    return count === 1 ? waitMs : undefined;
  };

function checkSingleCluster(nodes: readonly DiscoveredNode[]): void {
  const clusters = new Set(nodes.map(({ cluster }) => cluster));
  if (clusters.size < 2) return;
  const names = [...clusters].sort().join(', ');
  throw new RingraftError('CONFIG', `found several clusters: ${names}. Choose one with the option cluster`);
}

function noNodesError(clusterName: string | undefined): RingraftError {
  const clusterLabel = clusterName === undefined ? 'any cluster' : `cluster ${clusterName}`;
  const message = `no node of ${clusterLabel} responded on ${discoverySubject}. Check that kvd is running and uses this NATS server and account`;
  return new RingraftError('UNREACHABLE', message, { fields: { subject: discoverySubject } });
}
