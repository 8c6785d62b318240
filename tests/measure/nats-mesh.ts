/** A full mesh of nats-servers on loopback, one for each node, and their message counts. */
import { freePorts } from '../../src/tools/local-cluster/index.js';
import { type NatsServer, startNatsServer } from '../support/nats-server.js';
import { type MeasuredCluster, NotYet } from './measured-cluster.js';

export type MeshConfig = { readonly text: string; readonly monitorPort: number };
export type MeshServer = Pick<NatsServer, 'url' | 'pid'> & { readonly monitorPort: number };

type Traffic = { readonly in_msgs: number; readonly out_msgs: number };

const messagesIn = (traffic: Traffic): number => traffic.in_msgs + traffic.out_msgs;

async function monitored<Page>({ monitorPort }: MeshServer, page: string): Promise<Page> {
  return (await (await fetch(`http://127.0.0.1:${monitorPort}/${page}`)).json()) as Page;
}

export async function meshConfigs(count: number): Promise<readonly MeshConfig[]> {
  const ports = await freePorts(2 * count);
  const routes = JSON.stringify(ports.slice(0, count).map((port) => `nats://127.0.0.1:${port}`));
  return ports.slice(count).map((monitorPort, at) => ({
    monitorPort,
    text: `http: "127.0.0.1:${monitorPort}"
cluster { name: mesh, listen: "127.0.0.1:${ports[at]}", no_advertise: true, routes: ${routes} }`,
  }));
}

/** The cluster's own server must have the first configuration. The others run for the duration of `work`. */
export async function withMesh<Result>(
  measured: MeasuredCluster,
  configs: readonly MeshConfig[],
  work: (servers: readonly MeshServer[]) => Promise<Result>,
): Promise<Result> {
  const others: NatsServer[] = [];
  const stop = () => Promise.all(others.splice(0).map((server) => server.stop()));
  measured.givenUp.addEventListener('abort', () => void stop());
  try {
    for (const { text } of configs.slice(1)) others.push(await startNatsServer(text));
    const servers = [measured.cluster.nats, ...others].map(({ url, pid }, at) => ({
      url,
      pid,
      monitorPort: configs[at]?.monitorPort ?? 0,
    }));
    const isMeshed = async (): Promise<void> => {
      for (const server of servers) {
        const { remotes } = await monitored<{ remotes: number }>(server, 'varz');
        if (remotes < servers.length - 1) throw new NotYet(`${server.url} has routes to ${remotes} servers`);
      }
    };
    await measured.until('the servers have formed a mesh', isMeshed, 100);
    return await work(servers);
  } finally {
    measured.abandon();
    await stop();
  }
}

/** Messages in both directions since the start: of the server, and of its clients except those whose name begins with `otherName`. */
export async function messagesOf(server: MeshServer, otherName: string) {
  const { connections } = await monitored<{ connections: (Traffic & { name?: string })[] }>(server, 'connz');
  return {
    nodeMessages: connections.reduce((sum, one) => sum + (one.name?.startsWith(otherName) ? 0 : messagesIn(one)), 0),
    serverMessages: messagesIn(await monitored<Traffic>(server, 'varz')),
  };
}
