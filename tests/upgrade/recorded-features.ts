/** Plain requests and kvctl commands for history, indexes, leases, transactions, and leaderless and ordered buckets. */
import type { NatsConnection } from 'nats';
import type { DirectClient } from '../../src/client/direct/index.js';
import type { TestCluster } from '../support/cluster.js';
import { headingOf, jsonIn, maskKeyResponse, maskState } from './comparison.js';
import { runKvctl } from './programs.js';
import { RequestRecorder } from './recorded-requests.js';
import type { Recording } from './recording.js';
import type { Build } from './releases.js';
import { sendAdminCommand } from './stored-data.js';

type FeatureRecordingDeps = {
  readonly cluster: TestCluster;
  readonly client: DirectClient;
  readonly connection: NatsConnection;
  readonly build: Build;
};

const buckets = [
  { name: 'records', history: 3 },
  { name: 'members', mode: 'leaderless', merge: 'set', writeQuorum: 3 },
  { name: 'tiny', maxBytes: 10 },
] as const;

/** Their JSON is compared word for word. */
const keyCommands = [
  '-b records put anna {"email":"a","age":31}',
  '-b records put bert {"email":"b","age":17}',
  'bucket index records age $.age',
  'bucket index records email $.email --unique',
  '-b records put carl {"email":"a"}',
  '-b records put bert {"email":"b","age":18}',
  '-b records history bert',
  '-b records history nobody',
  '-b records find age>=18',
  '-b records find age --count',
  '-b records find age --rank anna',
  '-b records find height=1',
  '-b records keys',
  '-b records put once 1',
  '-b records getdel once',
  '-b records lease grant {a}/lease 1h',
  '-b records lease grant {a}/lease 1h',
  '-b records put {a}/key 1 --lease {a}/lease',
  '-b records lease show {a}/lease',
  '-b records lease renew {a}/lease',
  '-b records lease revoke {a}/lease',
  '-b records lease renew {a}/lease',
  '-b records elect nobody',
  '-b members add colours red',
  '-b members contains colours red -R 3',
  '-b members contains colours blue',
  '-b members members colours -R 3',
  '-b members incr colours',
  '-b tiny put greeting too-long-for-it',
];

/** Their fields, headings and exit codes are compared. */
const stateCommands = ['node ready --wait', 'shard split 99', 'cluster grow-shards 2', 'mirror status'];

/** The commands on ordered buckets, filters and edits. */
const orderedCommands = [
  '-b Ordered put order.1.open a --ttl 1h',
  '-b Ordered put order.1.open b --keep-ttl',
  '-b Ordered ttl order.1.open',
  '-b Ordered put order.2.paid c',
  '-b Ordered scan --filter order.*.open',
  '-b Ordered count --snapshot',
  '-b Ordered get --prefix order.2',
  '-b Ordered del order.2.paid --purge',
  '-b Ordered history order.2.paid',
  'bucket create Ordered --kind ordered --history 3 --if-missing',
  'bucket config Ordered --description steps',
  'bucket info Ordered',
  '-b members edit shapes [{"op":"add","members":["round","square"]}]',
  '-b members members shapes -R 3',
  '-b members scan --snapshot',
];

async function recordCommands(
  { cluster, build }: FeatureRecordingDeps,
  recording: Recording,
  commands: readonly string[],
): Promise<void> {
  for (const [at, command] of commands.entries()) {
    const { code, stdout, stderr } = await runKvctl(build, cluster, [...command.split(' '), '-t', '60s', '-o', 'json']);
    const printed = stdout.toString();
    const answer = jsonIn(printed) ?? headingOf(printed);
    const isStateCommand = stateCommands.includes(command) || command.startsWith('bucket');
    recording.add(
      `kvctl of features ${at} ${command}`,
      isStateCommand
        ? { code, answer: maskState(answer) }
        : maskKeyResponse({ code, answer, said: code === 0 ? '' : stderr }),
    );
  }
}

async function recordRequests(requests: RequestRecorder): Promise<void> {
  await requests.raw('history', 'bert');
  await requests.json('history', { key: 'bert' });
  await requests.json('put', { key: 'carl', value: '{"email":"a"}' });
  await requests.json('find', { where: { age: { gte: 18 } }, reverse: true });
  await requests.json('find', { where: { age: {} }, count: true });
  await requests.json('find', { where: { height: 1 } });
  await requests.json('put', { key: 'stock', value: '1' });
  for (const _ of ['succeeds', 'fails']) {
    await requests.json('txn', {
      if: [{ key: 'stock', number: 0, is: '>' }],
      // biome-ignore lint/suspicious/noThenProperty: the API names this field.
      then: [{ op: 'incr', key: 'stock', by: -1 }],
      else: [{ op: 'get', key: 'stock' }],
    });
  }
  await requests.raw('getdel', 'stock');
  await requests.json('getdel', { key: 'stock' });
  const { revision } = await requests.json('grant', { key: '{b}/lease', ttlMs: 3_600_000 });
  await requests.json('put', { key: '{b}/key', value: '1', lease: '{b}/lease', leaseRevision: revision });
  await requests.json('renew', { key: '{b}/lease', expectedRevision: revision });
  await requests.json('lease', { key: '{b}/lease' });
  await requests.json('revoke', { key: '{b}/lease' });
  await requests.json('renew', { key: '{b}/lease' });
  await requests.json('watch', { prefix: 'anna', exact: true });
  await requests.json('watch', { since: 'no token' });
  await requests.json('add', { key: 'sizes', member: 'small' }, 'members');
  await requests.json('members', { key: 'sizes', readQuorum: 3 }, 'members');
  await requests.json('contains', { key: 'sizes', member: 'small', readQuorum: 3 }, 'members');
  await requests.json('remove', { key: 'sizes', member: 'small' }, 'members');
  await requests.json('enable', { key: 'sizes' }, 'members');
}

async function recordOrdered(deps: FeatureRecordingDeps, recording: Recording): Promise<void> {
  await sendAdminCommand(deps.client, { op: 'createBucket', name: 'Ordered', ordered: true, history: 3 });
  await recordCommands(deps, recording, orderedCommands);
  const requests = new RequestRecorder(deps.connection, recording, deps.build, 'Ordered');
  await requests.json('put', { key: 'order.1.open', value: 'd', keepTtl: true });
  await requests.json('scan', { filter: 'order.>', snapshot: true });
  await requests.json('scan', { filter: 'order/*' });
  await requests.raw('count', 'order', { headers: { 'Kv-Filter': 'order.*.open', 'Kv-Snapshot': 'true' } });
  await requests.json('watch', { since: '1' });
  await requests.json('watch', { since: '99' });
  await requests.json('edit', { key: 'shapes', changes: [{ op: 'remove', members: ['round'] }] }, 'members');
  await sendAdminCommand(deps.client, { op: 'removeBucket', name: 'Ordered' });
}

export async function recordFeatures(deps: FeatureRecordingDeps, recording: Recording): Promise<void> {
  for (const bucket of buckets) await sendAdminCommand(deps.client, { op: 'createBucket', ...bucket });
  await recordCommands(deps, recording, [...keyCommands, ...stateCommands]);
  await recordRequests(new RequestRecorder(deps.connection, recording, deps.build, 'records'));
  await recordOrdered(deps, recording);
  for (const { name } of buckets) await sendAdminCommand(deps.client, { op: 'removeBucket', name });
}
