/** Finds the cluster by NATS service discovery. Each node reports its cluster name and its public subjects. */
import { type Clock, emptyBytes, pause, RingraftError } from '../../base/index.js';
import type { Bus, BusMessage } from '../../protocol/transport/index.js';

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
): Promise<FoundCluster> {
  const deadlineMs = clock.nowMs() + timeoutMs;
  for (let silentServers = 0; ; ) {
    const leftMs = deadlineMs - clock.nowMs();
    const answered = await askOnce(bus, clock, Math.min(attemptMs, leftMs));
    if (answered === 'nobody listens') silentServers++;
    else {
      const found = oneOf(answered.filter(({ cluster }) => name === undefined || cluster === name));
      if (found !== undefined) return found;
    }
    if (silentServers >= maxSilentServers || clock.nowMs() + pauseMs >= deadlineMs) throw nobodyThere(name);
    await pause(clock, pauseMs);
  }
}

function oneOf(found: readonly FoundCluster[]): FoundCluster | undefined {
  const clusters = new Map(found.map((one) => [one.cluster, one]));
  if (clusters.size < 2) return found[0];
  const names = [...clusters.keys()].sort().join(', ');
  throw new RingraftError('CONFIG', `several clusters are there: ${names}; name one with the option cluster`);
}

function nobodyThere(name: string | undefined): RingraftError {
  const which = name === undefined ? 'a cluster' : `cluster ${name}`;
  const message = `no node of ${which} is there: nobody answered on ${subject}`;
  return new RingraftError('UNREACHABLE', message, { fields: { subject } });
}

function askOnce(bus: Bus, clock: Clock, timeoutMs: number): Promise<readonly FoundCluster[] | 'nobody listens'> {
  return new Promise((resolve, reject) => {
    const found: FoundCluster[] = [];
    const inbox = bus.newInbox();
    const end = (): void => {
      timer.cancel();
      subscription.unsubscribe();
    };
    const finish = (): void => {
      end();
      resolve(found);
    };
    let timer = clock.after(timeoutMs, finish);
    const subscription = bus.subscribe('client', inbox, (message) => {
      if (message.noResponders) {
        end();
        resolve('nobody listens');
        return;
      }
      const one = clusterIn(message);
      if (one === undefined) return;
      found.push(one);
      if (found.length > 1) return;
      timer.cancel();
      timer = clock.after(othersMs, finish);
    });
    bus.onError((_lane, error) => {
      if (error.code !== 'DENIED' || ![subject, inbox].includes(String(error.fields.subject))) return;
      end();
      reject(error);
    });
    bus.publish('client', subject, emptyBytes, { replyTo: inbox });
  });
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
