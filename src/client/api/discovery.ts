/** Finds the cluster by NATS service discovery. Each node reports its cluster name and its public subjects. */
import { type Clock, pause, RingraftError } from '../../base/index.js';
import { type Bus, type BusMessage, gather } from '../../protocol/transport/index.js';

export type FoundCluster = {
  readonly cluster: string;
  /** The first token of the public subjects. */
  readonly prefix: string;
};

const subject = '$SRV.INFO.ringraft';
/** How long to wait after the first response, so that nodes of other clusters can respond too. */
const othersMs = 50;
/** Timeout of one attempt. The request or its response may be lost. */
const attemptMs = 1000;
const pauseMs = 100;
/** "No responders" is final only the second time, because a NATS server learns of remote subscriptions with a delay. */
const maxSilentServers = 2;

/**
 * Rejects with UNREACHABLE if no node responds (early if there are no responders), and with CONFIG if there are several
 * clusters and `name` is undefined.
 */
export async function findCluster(
  bus: Bus,
  clock: Clock,
  timeoutMs: number,
  name: string | undefined,
  isClosed = (): boolean => false,
): Promise<FoundCluster> {
  return oneOf(await findClusters(bus, clock, timeoutMs, name, isClosed)) as FoundCluster;
}

/** Returns the response of each node that matches `name`, at least one. Rejects with UNREACHABLE like `findCluster`. */
export async function findClusters(
  bus: Bus,
  clock: Clock,
  timeoutMs: number,
  name: string | undefined,
  isClosed = (): boolean => false,
): Promise<readonly FoundCluster[]> {
  const checkOpen = (): void => {
    if (isClosed()) throw new RingraftError('CLOSED', 'the client is closed');
  };
  const deadlineMs = clock.nowMs() + timeoutMs;
  for (let silentServers = 0; ; ) {
    checkOpen();
    const leftMs = deadlineMs - clock.nowMs();
    const responses = await gather(bus, clock, {
      subject,
      timeoutMs: Math.min(attemptMs, leftMs),
      parse: (message) => (message.noResponders ? null : clusterIn(message)),
      waitMsAfter: untilOthersResponded(othersMs),
    });
    checkOpen();
    if (responses.includes(null)) silentServers++;
    const found = responses.filter((one) => one !== null).filter(({ cluster }) => cluster === (name ?? cluster));
    if (found.length > 0) return found;
    if (silentServers >= maxSilentServers || clock.nowMs() + pauseMs >= deadlineMs) throw nobodyThere(name);
    await pause(clock, pauseMs);
  }
}

/** Ends a discovery `waitMs` after its first response, or at once on null, which stands for "no responders". */
export const untilOthersResponded =
  (waitMs: number) =>
  (response: unknown, count: number): number | undefined => {
    if (response === null) return 0;
    return count === 1 ? waitMs : undefined;
  };

function oneOf(found: readonly FoundCluster[]): FoundCluster | undefined {
  const clusters = new Map(found.map((one) => [one.cluster, one]));
  if (clusters.size < 2) return found[0];
  const names = [...clusters.keys()].sort().join(', ');
  throw new RingraftError('CONFIG', `found several clusters: ${names}. Choose one with the option cluster`);
}

function nobodyThere(name: string | undefined): RingraftError {
  const which = name === undefined ? 'any cluster' : `cluster ${name}`;
  const message = `no node of ${which} responded on ${subject}. Check that kvd is running and uses this NATS server and account`;
  return new RingraftError('UNREACHABLE', message, { fields: { subject } });
}

type Information = {
  readonly metadata?: { readonly cluster?: unknown };
  readonly endpoints?: readonly { readonly name?: unknown; readonly subject?: unknown }[];
};

function clusterIn({ payload }: BusMessage): FoundCluster | undefined {
  try {
    const { metadata, endpoints = [] } = JSON.parse(payload.toString()) as Information;
    const cluster = metadata?.cluster;
    const get = endpoints.find(({ name }) => name === 'get')?.subject;
    if (typeof cluster !== 'string' || typeof get !== 'string') return undefined;
    return { cluster, prefix: get.slice(0, get.indexOf('.')) };
  } catch {
    return undefined;
  }
}
