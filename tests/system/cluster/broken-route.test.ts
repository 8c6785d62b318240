/**
 * Goal: a cluster serves at every nats-server while one route is broken, and `status` names that route.
 * Method: three kvd processes on three servers whose routes pass proxies.
 */
import { connect } from '@nats-io/transport-node';
import t from '#tap';
import { TestCluster } from '../../support/cluster.js';
import { kvctl as runKvctl } from '../../support/kvctl.js';
import { ProxiedMesh, type ServerName, serverNames } from '../../support/nats/proxied-mesh.js';
import { until } from '../../support/until.js';

type Report = {
  readonly findings: readonly { readonly message: string }[];
  readonly shards: readonly { readonly leader: string }[];
  readonly nodes: readonly { readonly id: string; readonly nats: { readonly server?: ServerName } }[];
};

const putsPerServer = 20;

t.test("a broken route at the leading node's server is survived and named", async (t) => {
  const cluster = await TestCluster.create({ shards: 2, settings: { management: { leaders: 'packed' } } });
  const mesh = await ProxiedMesh.start(cluster.nodeIds);
  t.teardown(() => cluster.stop().finally(() => mesh.stop()));
  for (const id of cluster.nodeIds) cluster.startNode(id, mesh.nodeArgsOf(id));
  /** Throws unless the cluster is healthy, which it is not while a node seems to be down. */
  const healthyReportAt = async (server: ServerName): Promise<Report> => {
    const env = { NATS_URL: mesh.server(server).url };
    const { code, stdout, stderr } = await runKvctl(['--cluster', 'test', 'status', '--check', '-o', 'json'], { env });
    if (code !== 0) throw new Error(`${stdout}${stderr}`);
    return JSON.parse(stdout.toString());
  };
  const natsFindingsAt = async (server: ServerName): Promise<readonly string[]> =>
    (await healthyReportAt(server)).findings
      .map(({ message }) => message)
      .filter((text) => /^(the NATS route|nats-server)/.test(text));

  const near = await until('one node leads all data shards', async () => {
    const { nodes, shards } = await healthyReportAt('s1');
    return nodes.find(({ id }) => shards.every(({ leader }) => leader === id))?.nats.server;
  });
  const ends = [near, near === 's1' ? 's2' : 's1'].sort();
  await Promise.all(mesh.pathsOf(...ends).map((path) => path.refuse()));

  for (const server of serverNames) {
    await until(`status at ${server} names the route`, async () => {
      const findings = await natsFindingsAt(server);
      return findings.length === 1 && findings[0]?.includes(`between ${ends.join(' and ')}`);
    });
    const connection = await connect({ servers: mesh.server(server).url });
    await until(`puts succeed at ${server}`, async () => {
      const puts = Array.from({ length: putsPerServer }, (_, at) => connection.request(`kv.put.default.k${at}`, 'v'));
      return (await Promise.all(puts)).every(({ headers }) => !headers?.has('Nats-Service-Error'));
    }).finally(() => connection.close());
    t.pass(`${server} serves, and status names the route`);
  }

  await mesh.healPaths();
  await until('the finding is gone', async () => (await natsFindingsAt(near)).length === 0);
});
