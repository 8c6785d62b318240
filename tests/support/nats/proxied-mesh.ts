/**
 * Three nats-servers in one NATS cluster, configured as the manual advises. Their routes, and the client and leaf
 * connections of each node, pass proxies that can refuse, go silent or delay.
 *
 * Invariants:
 * 1. No connection bypasses its proxy. Servers advertise no address to clients and leaf nodes, and to each other only a
 *    reserved port at which nothing listens.
 * 2. Each route is configured on one side, so it has one proxy.
 */
import { maxPayloadConfig, systemClock, systemRandom } from '../../../src/base/index.js';
import { LinkProxy, ShapedLink, unshaped } from '../../../src/tools/faults/index.js';
import { freePort } from '../free-port.js';
import { until } from '../until.js';
import { type NatsServer, startNatsServer } from './nats-server.js';

export const serverNames = ['s1', 's2', 's3'] as const;
export type ServerName = (typeof serverNames)[number];

const host = '127.0.0.1';
const monitorTimeoutMs = 5000;

/** The connections from a node or server to one port of a server. */
export class ProxiedPath {
  private readonly links = { forward: new ShapedLink(systemRandom), backward: new ShapedLink(systemRandom) };
  private proxy: LinkProxy | undefined;

  constructor(
    readonly kind: 'route' | 'client' | 'leaf',
    readonly from: string,
    readonly to: ServerName,
    private readonly listenPort: number,
    private readonly targetPort: number,
  ) {}

  get url(): string {
    return `nats://${host}:${this.listenPort}`;
  }

  /** Closes the connections, and refuses new ones. */
  async refuse(): Promise<void> {
    const { proxy } = this;
    this.proxy = undefined;
    await proxy?.close();
  }

  /** Holds back the bytes of the senders that match until the path is healed, as TCP does while packets are lost. */
  silence(isSilenced: (sender: string) => boolean = () => true): void {
    this.shape((sender) => ({ ...unshaped, cut: isSilenced(sender) }));
  }

  /** Delays each direction. */
  delay(delayMs: number): void {
    this.shape(() => ({ ...unshaped, delayMs }));
  }

  async heal(): Promise<void> {
    this.shape(() => unshaped);
    const options = { listenHost: host, listenPort: this.listenPort, target: { host, port: this.targetPort } };
    this.proxy ??= await LinkProxy.listen(options, this.links, systemClock);
  }

  private shape(shapeOf: (sender: string) => typeof unshaped): void {
    this.links.forward.setShape(shapeOf(this.from));
    this.links.backward.setShape(shapeOf(this.to));
    this.proxy?.onShapeChanged();
  }
}

type MeshMember = { readonly server: NatsServer; readonly monitorPort: number };
type ListedSubscription = { readonly subject: string; readonly qgroup?: string };
type ListedConnection = { readonly name?: string; readonly subscriptions_list_detail?: readonly ListedSubscription[] };

export class ProxiedMesh {
  private readonly members = new Map<ServerName, MeshMember>();
  private readonly paths: ProxiedPath[] = [];

  /** Resolves once all routes are up. */
  static async start(nodeIds: readonly string[]): Promise<ProxiedMesh> {
    const mesh = new ProxiedMesh();
    try {
      const routePorts = { s1: await freePort(), s2: await freePort(), s3: await freePort() };
      for (const [index, name] of serverNames.entries()) {
        const peer = serverNames[(index + 1) % serverNames.length] as ServerName;
        const route = await mesh.addPath('route', name, peer, routePorts[peer]);
        await mesh.addServer(name, routePorts[name], route.url, nodeIds);
      }
      await until('the routes are up', () => mesh.areRoutesUp());
      return mesh;
    } catch (error) {
      await mesh.stop();
      throw error;
    }
  }

  private async addPath(kind: ProxiedPath['kind'], from: string, to: ServerName, port: number): Promise<ProxiedPath> {
    const path = new ProxiedPath(kind, from, to, await freePort(), port);
    this.paths.push(path);
    await path.heal();
    return path;
  }

  private async addServer(name: ServerName, routePort: number, routeUrl: string, nodeIds: readonly string[]) {
    const [monitorPort, leafPort, unusedPort] = [await freePort(), await freePort(), await freePort()];
    const server = await startNatsServer(`server_name: ${name}
http: "${host}:${monitorPort}"
ping_interval: "2s"
ping_max: 4
${maxPayloadConfig}default_js_domain: { "$G": "" }
leafnodes { listen: "${host}:${leafPort}", no_advertise: true }
cluster {
  name: mesh
  listen: "${host}:${routePort}"
  advertise: "${host}:${unusedPort}"
  no_advertise: true
  routes: ["${routeUrl}"]
}`);
    this.members.set(name, { server, monitorPort });
    for (const id of nodeIds) {
      await this.addPath('client', id, name, server.port);
      await this.addPath('leaf', id, name, leafPort);
    }
  }

  /** The server's own `url` passes no proxy, and a client that uses it stays at this server. */
  server(name: ServerName): NatsServer {
    return (this.members.get(name) as MeshMember).server;
  }

  /** All paths of one node or server, or those between two. */
  pathsOf(...ends: readonly string[]): readonly ProxiedPath[] {
    return this.paths.filter(({ from, to }) => ends.every((end) => end === from || end === to));
  }

  /** The arguments of kvd with which a node reaches these servers through its own proxies. */
  nodeArgsOf(nodeId: string, servers: readonly ServerName[] = serverNames): readonly string[] {
    const paths = servers.flatMap((server) => this.pathsOf(nodeId, server));
    const urlsOf = (kind: ProxiedPath['kind']) => paths.filter((path) => path.kind === kind).map(({ url }) => url);
    return ['--nats', urlsOf('client').join(), '--set', `jetstreamLeafServers=${JSON.stringify(urlsOf('leaf'))}`];
  }

  private async monitorPage<Page>(name: ServerName, page: string): Promise<Page> {
    const url = `http://${host}:${this.members.get(name)?.monitorPort}/${page}`;
    return (await (await fetch(url, { signal: AbortSignal.timeout(monitorTimeoutMs) })).json()) as Page;
  }

  /** From nats-server 2.10 on, a route is a pool of connections, and one more for the system account. */
  async areRoutesUp(): Promise<boolean> {
    type Variables = { readonly routes: number; readonly cluster: { readonly pool_size?: number } };
    const pages = await Promise.all(serverNames.map((name) => this.monitorPage<Variables>(name, 'varz')));
    return pages.every(({ routes, cluster }) => routes === (serverNames.length - 1) * ((cluster.pool_size ?? 0) + 1));
  }

  /** The client connections of a node, in descending order of their number of subscriptions. All servers must run. */
  async connectionsOf(nodeId: string) {
    const connectionsAt = async (server: ServerName) => {
      const { connections } = await this.monitorPage<{ connections: ListedConnection[] }>(server, 'connz?subs=detail');
      return connections
        .filter(({ name }) => name?.split(' ').includes(nodeId))
        .map(({ subscriptions_list_detail: subscriptions = [] }) => ({ server, subscriptions }));
    };
    const connections = (await Promise.all(serverNames.map(connectionsAt))).flat();
    return connections.sort((a, b) => b.subscriptions.length - a.subscriptions.length);
  }

  async healPaths(): Promise<void> {
    await Promise.all(this.paths.map((path) => path.heal()));
  }

  async stop(): Promise<void> {
    await Promise.all([...this.members.values()].map(({ server }) => server.stop()));
    await Promise.all(this.paths.map((path) => path.refuse()));
  }
}
