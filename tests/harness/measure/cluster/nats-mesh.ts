/** A full mesh of nats-servers on loopback, one for each node, and their message counts. */
import { type NatsServer, startNatsServer } from '../../../support/nats/nats-server.js';
import { clusterBlocks, freePorts } from '../../benchmarks/shared/mesh-configs.js';
import { type MeasuredCluster, NotYet } from './measured-cluster.js';

export type MeshConfig = { readonly text: string; readonly monitorPort: number };
export type MeshServer = Pick<NatsServer, 'url' | 'pid'> & { readonly monitorPort: number };

type Traffic = { readonly in_msgs: number; readonly out_msgs: number };

const totalMessages = (traffic: Traffic): number => traffic.in_msgs + traffic.out_msgs;

async function fetchMonitorPage<Page>({ monitorPort }: MeshServer, page: string): Promise<Page> {
  return (await (await fetch(`http://127.0.0.1:${monitorPort}/${page}`)).json()) as Page;
}

export async function meshConfigs(count: number): Promise<readonly MeshConfig[]> {
  const blocks = await clusterBlocks(count, 'no_advertise: true');
  return (await freePorts(count)).map((monitorPort, index) => ({
    monitorPort,
    text: `http: "127.0.0.1:${monitorPort}"\n${blocks[index]}`,
  }));
}

/** The cluster's own server must have the first configuration. The others run for the duration of `task`. */
export async function withMesh<Result>(
  measuredCluster: MeasuredCluster,
  configs: readonly MeshConfig[],
  task: (servers: readonly MeshServer[]) => Promise<Result>,
): Promise<Result> {
  const extraServers: NatsServer[] = [];
  const stop = () => Promise.all(extraServers.splice(0).map((server) => server.stop()));
  measuredCluster.abortSignal.addEventListener('abort', () => void stop());
  try {
    for (const { text } of configs.slice(1)) extraServers.push(await startNatsServer(text));
    const servers = [measuredCluster.cluster.nats, ...extraServers].map(({ url, pid }, index) => ({
      url,
      pid,
      monitorPort: configs[index]?.monitorPort ?? 0,
    }));
    const pollMesh = async (): Promise<void> => {
      for (const server of servers) {
        const { remotes } = await fetchMonitorPage<{ remotes: number }>(server, 'varz');
        if (remotes < servers.length - 1) throw new NotYet(`${server.url} has routes to ${remotes} servers`);
      }
    };
    await measuredCluster.waitUntil('the servers have formed a mesh', pollMesh, 100);
    return await task(servers);
  } finally {
    measuredCluster.abandon();
    await stop();
  }
}

/** The messages in both directions since the start: of the whole server, and of each of its client connections. */
export async function messageCountsOf(server: MeshServer) {
  const { connections } = await fetchMonitorPage<{ connections: (Traffic & { name?: string })[] }>(server, 'connz');
  return {
    messages: totalMessages(await fetchMonitorPage<Traffic>(server, 'varz')),
    connections: connections.map((connection) => ({
      name: connection.name ?? '',
      messages: totalMessages(connection),
    })),
  };
}
