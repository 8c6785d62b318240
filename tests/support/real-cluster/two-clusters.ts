/** Two real clusters in one NATS account, with the same prefix and the same node names. */
import { connect as connectToNats } from 'nats';
import type { Test } from '#tap';
import { connect } from '../../../src/index.js';
import { parseGrant } from '../../../src/tools/security/grants.js';
import { applicationPermissions, type Permissions } from '../../../src/tools/security/permissions.js';
import type { TestCluster } from '../cluster.js';
import { until } from '../until.js';

const timeout = 60_000;
const application = { user: 'app', pass: 'secret', inboxPrefix: '_INBOX.app.shop' };

export const userEntry = (user: string, permissions: Permissions): string =>
  `{ user: ${user}, password: secret, permissions: ${JSON.stringify(permissions)} }`;

/** Connections without a login may do everything. The user `app` has the generated permissions for the bucket `default`. */
export function natsConfigWith(...otherUsers: readonly string[]): string {
  const roots = { cluster: 'any', subjectPrefix: 'kv' };
  const permissions = applicationPermissions({ name: 'shop', grants: [parseGrant('default')] }, roots);
  const users = ['{ user: open, password: secret }', userEntry('app', permissions), ...otherUsers];
  return `no_auth_user: open\nauthorization { users: [${users.join('\n')}] }`;
}

export async function openStore(t: Test, { name, nats }: TestCluster, login: 'application' | 'administrator') {
  const connection = await connectToNats({ servers: nats.url, ...(login === 'application' && application) });
  t.teardown(() => connection.close());
  const inbox = login === 'application' && { inboxPrefix: application.inboxPrefix };
  return { connection, store: await connect({ connection, cluster: name, timeout, ...inbox }) };
}

export const stopNodes = (cluster: TestCluster) =>
  Promise.all(cluster.nodeIds.map((id) => cluster.signal(id, 'SIGTERM')));

export async function startNodes(cluster: TestCluster): Promise<void> {
  for (const id of cluster.nodeIds) cluster.startNode(id);
  for (const id of cluster.nodeIds) await cluster.untilLogged(id, '"serving"');
  await cluster.untilLed();
}

/** Waits until `kvctl status --check` prints the text, and returns its exit code. */
export async function untilStatusSays(cluster: TestCluster, text: string): Promise<number | null> {
  const { code } = await until(`the status of ${cluster.name} says "${text}"`, async () => {
    const result = await cluster.kvctl(['status', '--check']);
    return result.stdout.toString().includes(text) && result;
  });
  return code;
}

export async function keysIn(cluster: TestCluster, prefix: string): Promise<string[]> {
  const keys: string[] = [];
  for await (const { key } of (await cluster.client()).scan('default', { prefix: Buffer.from(prefix) }))
    keys.push(String(key));
  return keys.sort();
}

/** NATS picks one of two clusters, so a client that took either would pass this many calls once in a million runs. */
const rounds = 20;

type Program = Awaited<ReturnType<typeof openStore>>;

/** The key `owner` has the name of each cluster. */
export async function checkCalls(t: Test, { store }: Program, own: TestCluster, other: TestCluster, prefix: string) {
  const bucket = store.bucket('default');
  const expectedKeys: string[] = [];
  for (let round = 0; round < rounds; round++) {
    const key = `${prefix}.${round}`;
    t.equal(String((await bucket.get('owner'))?.value), own.name);
    await bucket.put(`${key}.put`, 'v');
    await store.transact(async (transaction) => {
      const owner = await transaction.get(bucket, 'owner');
      transaction.put(bucket, `${key}.${owner}`, 'v');
    });
    expectedKeys.push(`${key}.put`, `${key}.${own.name}`);
  }
  const burst = Array.from({ length: 200 }, () => bucket.incr(`${prefix}.counter`));
  t.strictSame(
    (await Promise.all(burst)).map(({ value }) => value),
    burst.map((_, index) => index + 1),
  );
  t.strictSame(await keysIn(own, prefix), [...expectedKeys, `${prefix}.counter`].sort());
  t.strictSame(await keysIn(other, prefix), []);
}

export async function checkWatches(t: Test, { store }: Program, own: TestCluster): Promise<void> {
  for (let round = 0; round < rounds; round++) {
    for await (const event of store.bucket('default').watch({ key: 'owner' })) {
      t.equal('value' in event && String(event.value), own.name);
      break;
    }
  }
}
