/**
 * What a running node of a build offers: its subscriptions as nats-server lists them, its metrics, and the fields of
 * its JSON responses.
 */
import { featureLevelOf, writeReceiverSubject } from '../../../src/protocol/wire/index.js';
import { allShardsLed, TestCluster } from '../../support/cluster.js';
import { freePort } from '../../support/free-port.js';
import { until } from '../../support/until.js';
import { connectTo } from '../doors.js';
import type { Build } from '../releases.js';
import { isPublicSubject, type SurfaceNames } from './described-names.js';

type Connections = {
  readonly connections: readonly {
    readonly name?: string;
    readonly subscriptions_list_detail?: readonly { readonly subject: string; readonly qgroup?: string }[];
  }[];
};

/** The id of the cluster differs in every run. */
const randomId = /(?<=@)[0-9a-f]+/;

/** Reply inboxes have random names, and a receiver's tap lasts only for its takeover. Both are left out. */
async function subscriptionsAt(monitorPort: number): Promise<SurfaceNames> {
  const response = await fetch(`http://127.0.0.1:${monitorPort}/connz?subs=detail`);
  const { connections } = (await response.json()) as Connections;
  return connections
    .filter(({ name }) => name?.startsWith('ringraft '))
    .flatMap(({ subscriptions_list_detail: subscriptions = [] }) => subscriptions)
    .filter(({ subject, qgroup }) => !/inbox/i.test(subject) && qgroup?.startsWith('tap-') !== true)
    .map(({ subject, qgroup }) => (qgroup === undefined ? subject : `${subject} in queue ${qgroup}`))
    .map((name) => name.replace(randomId, 'ID'));
}

function fieldsOf(value: unknown, path: string): SurfaceNames {
  if (Array.isArray(value)) return value.flatMap((item) => fieldsOf(item, `${path}[]`));
  if (typeof value !== 'object' || value === null) return [];
  return Object.entries(value).flatMap(([key, nested]) => [`${path}.${key}`, ...fieldsOf(nested, `${path}.${key}`)]);
}

/** By the kind of name. `configOverrides` go into the configuration of the node. */
export async function servedNames(build: Build, configOverrides = {}): Promise<Readonly<Record<string, SurfaceNames>>> {
  // A node serves the JetStream API only where it has a domain.
  const settings = { jetstreamDomain: 'store', ...configOverrides };
  const monitorPort = await freePort();
  const natsConfig = `http: "127.0.0.1:${monitorPort}"`;
  const cluster = await TestCluster.start({ kvd: build.kvd, nodes: 1, shards: 1, natsConfig, settings });
  try {
    await until('the node serves', () => cluster.logOf('n1').includes('"serving"'));
    await cluster.untilLed((response) => allShardsLed(response) && featureLevelOf(response.map) === build.level);
    const client = await connectTo(cluster.nats.url, build);
    try {
      await client.put('default', 'key', 'value');
      await client.get('default', 'key');
      // A node reads its record of the last backup a moment after the feature level has risen.
      await until('the node knows its last backup', async () => 'lastBackup' in (await client.admin.nodeStatus('n1')));
      // A node subscribes to some subjects only once it has become the receiver of JetStream writes.
      const isPoll = (name: string): boolean => name.startsWith(writeReceiverSubject('test'));
      await until('the node is the receiver', async () => (await subscriptionsAt(monitorPort)).some(isPoll));
      const responses = { ...(await client.map()), status: await client.admin.nodeStatus('n1') };
      const metrics = await client.admin.metrics('n1');
      return {
        'subjects that are served': (await subscriptionsAt(monitorPort)).filter(isPublicSubject),
        metrics: [...metrics.matchAll(/^# TYPE (.+)$/gm)].map(([, nameAndType = '']) => nameAndType),
        'JSON fields of the map and of a status': fieldsOf(responses, ''),
      };
    } finally {
      await client.close();
    }
  } finally {
    await cluster.stop();
  }
}
