/** Finds the cluster by NATS service discovery. Each node reports its cluster name and its public subjects. */
import { type Clock, pause, RingraftError } from '../../base/index.js';
import { type Bus, type BusMessage, gather } from '../../protocol/transport/index.js';

export type DiscoveredCluster = {
  readonly cluster: string;
  /** The first token of the public subjects. */
  readonly prefix: string;
  /** Distinguishes clusters of the same name. Nodes before release 0.6 do not report it. */
  readonly clusterId?: string | undefined;
};

const subject = '$SRV.INFO.ringraft';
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
): Promise<DiscoveredCluster> {
  return requireSingleCluster(await findClusters(bus, clock, timeoutMs, clusterName, isClosed)) as DiscoveredCluster;
}

/** Returns the response of each node that matches `name`, at least one. Rejects with UNREACHABLE like `findCluster`. */
export async function findClusters(
  bus: Bus,
  clock: Clock,
  timeoutMs: number,
  clusterName: string | undefined,
  isClosed = (): boolean => false,
): Promise<readonly DiscoveredCluster[]> {
  const checkOpen = (): void => {
    if (isClosed()) throw new RingraftError('CLOSED', 'the client is closed');
  };
  const deadlineMs = clock.nowMs() + timeoutMs;
  for (let noRespondersCount = 0; ; ) {
    checkOpen();
    const remainingMs = deadlineMs - clock.nowMs();
    const responses = await gather(bus, clock, {
      subject,
      timeoutMs: Math.min(attemptTimeoutMs, remainingMs),
      parse: (message) => (message.noResponders ? null : parseClusterInfo(message)),
      waitMsAfter: untilOthersResponded(otherNodesWaitMs),
    });
    checkOpen();
    if (responses.includes(null)) noRespondersCount++;
    const discoveredClusters = responses
      .filter((response) => response !== null)
      .filter(({ cluster }) => cluster === (clusterName ?? cluster));
    if (discoveredClusters.length > 0) return discoveredClusters;
    if (noRespondersCount >= maxNoResponderAttempts || clock.nowMs() + retryDelayMs >= deadlineMs)
      throw noNodesError(clusterName);
    await pause(clock, retryDelayMs);
  }
}

/** Ends a discovery `waitMs` after its first response, or at once on null, which stands for "no responders". */
export const untilOthersResponded =
  (waitMs: number) =>
  (response: unknown, count: number): number | undefined => {
    if (response === null) return 0;
    return count === 1 ? waitMs : undefined;
  };

function requireSingleCluster(discoveredClusters: readonly DiscoveredCluster[]): DiscoveredCluster | undefined {
  const clusters = new Map(discoveredClusters.map((response) => [response.cluster, response]));
  // Strays of the same name may have responded too.
  const [clusterId, otherId] = new Set(discoveredClusters.flatMap((response) => response.clusterId ?? []));
  const [first] = discoveredClusters;
  if (clusters.size < 2) return first && { ...first, clusterId: otherId === undefined ? clusterId : undefined };
  const names = [...clusters.keys()].sort().join(', ');
  throw new RingraftError('CONFIG', `found several clusters: ${names}. Choose one with the option cluster`);
}

function noNodesError(clusterName: string | undefined): RingraftError {
  const clusterLabel = clusterName === undefined ? 'any cluster' : `cluster ${clusterName}`;
  const message = `no node of ${clusterLabel} responded on ${subject}. Check that kvd is running and uses this NATS server and account`;
  return new RingraftError('UNREACHABLE', message, { fields: { subject } });
}

type ServiceInfo = {
  readonly metadata?: { readonly cluster?: unknown; readonly clusterId?: unknown };
  readonly endpoints?: readonly { readonly name?: unknown; readonly subject?: unknown }[];
};

function parseClusterInfo({ payload }: BusMessage): DiscoveredCluster | undefined {
  try {
    const { metadata, endpoints = [] } = JSON.parse(payload.toString()) as ServiceInfo;
    const { cluster, clusterId } = metadata ?? {};
    const getSubject = endpoints.find(({ name }) => name === 'get')?.subject;
    if (typeof cluster !== 'string' || typeof getSubject !== 'string') return undefined;
    return {
      cluster,
      prefix: getSubject.slice(0, getSubject.indexOf('.')),
      ...(typeof clusterId === 'string' && { clusterId }),
    };
  } catch {
    return undefined;
  }
}
