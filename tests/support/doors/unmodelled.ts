/** Calls whose behaviour the model does not cover. Their options are known here by name, and wrong ones must be refused like any other. */
import { headers } from 'nats';
import { connectClient } from '../../../src/client/direct/index.js';
import { Kvm } from '../../../src/client/nats-kv/index.js';
import { connect, isRingraftError } from '../../../src/index.js';
import { connectNats } from '../../../src/protocol/transport/index.js';
import { hangTimeoutMs, misspell, namesListedIn, unknownOption } from './door.js';
import type { DoorCluster } from './run.js';

export const watchFields = [
  'prefix',
  'filter',
  'exact',
  'since',
  'timeoutMs',
  'fresh',
  'forSite',
  'settled',
  'beat',
  'lineage',
  'describe',
];
export const watchHeaders = ['Kv-Filter', 'Kv-Exact', 'Kv-Since', 'Kv-Timeout', 'Kv-Fresh', 'Kv-Beat', 'Kv-Describe'];

const loginOptions = 'user password token credentialsFile nkeySeedFile credentials nkeySeed inboxPrefix tls';
const lockOptions = 'ttl wait signal holder';
const kvBucketOptions =
  'timeout codec bindOnly streamName history ttl maxValueSize replicas description metadata storage compression allow_direct markerTTL ' +
  'max_bytes placement republish mirror sources maxBucketSize placementCluster backingStore kind';

/** The options of each call. An empty string means that it has none, and refuses an object in their place. */
export const optionsOutsideModel = {
  connect: `servers config connection cluster failFast maxInFlight name traceparent timeout ${loginOptions}`,
  connectNats: `servers name connectTimeoutMs ${loginOptions}`,
  connectClient: 'cluster timeoutMs maxInFlight traceparent clock random ownsBus door node',
  'store.bucket': 'codec keys',
  'store.ensureBucket':
    'kind mode defaultLevel ttl maxValueBytes cacheShare cacheEvict maxBytes evict history markerTtlMs announce ' +
    'description metadata merge writeQuorum readQuorum strict indexes',
  'an index of store.ensureBucket': 'name on unique',
  'bucket.findOne': 'timeout signal prefix available consistency reverse',
  'bucket.watch': 'prefix filter key since afterRevision signal onDecodeError',
  'bucket.replica': 'prefix filter onChange onDecodeError',
  'replica.fresh': 'timeout signal',
  'bucket.lease': 'ttl',
  'bucket.lock': lockOptions,
  'bucket.semaphore': lockOptions,
  'bucket.elect': lockOptions,
  'bucket.leaderOf': 'timeout signal field strict consistency readQuorum maxStaleness available',
  'admin.map': '',
  'admin.nodeStatus': '',
  'admin.transferLeader': '',
  'admin.rebuildReplica': '',
  'admin.metrics': '',
  'admin.manage': '',
  'client.admin.comparisons': '',
  'client.admin.leases': '',
  'client.admin.traffic': '',
  'client.admin.mapEpoch': '',
  'client.restoreMany': '',
  'client.takeOverMany': '',
  'client.admin.askForBackup': '',
  'client.admin.askForRecovery': '',
  'client.scanReplicas':
    'prefix filter gte lt reverse keysOnly limit onLevel timeoutMs stallTimeoutMs withExpiry withOver',
  'new Kvm': 'prefix cluster',
  'kvm.open': kvBucketOptions,
  'kvm.create': kvBucketOptions,
  'kv.put': 'previousSeq timeout',
  'kv.get': 'revision',
  'kv.delete': 'previousSeq',
  'kv.purge': 'previousSeq ttl',
  'kv.history': 'key headers_only',
  'kv.watch': 'key headers_only ignoreDeletes include resumeFromRevision initializedFn',
  'kv.watch in JSON': watchFields.join(' '),
  'kv.watch with headers': watchHeaders.join(' '),
  'kv.watch with headers beside JSON': watchHeaders.join(' '),
  'kv.batch in JSON': 'ops timeoutMs session',
};

type UnmodelledCalls = Readonly<Record<keyof typeof optionsOutsideModel, (options: never) => unknown>>;

/** JSON has no NaN, and null would mean that the option is absent. No option accepts a fraction either. */
const jsonOf = (fields: object): string =>
  JSON.stringify(fields, (_name, value) => (Number.isNaN(value) ? 0.5 : value));

async function callsOf({
  cluster,
  client,
  administrator,
  application,
  logins,
}: DoorCluster): Promise<[UnmodelledCalls, () => unknown]> {
  const bucket = application.bucket('default');
  const replica = bucket.replica();
  await replica.ready;
  const { admin } = administrator;
  const nats = logins.application;
  const kvm = new Kvm(nats as never);
  const kv = await kvm.open('default');
  const servers = [`tls://127.0.0.1:${cluster.port}`];
  const request = async (subject: string, body: string, headerFields: object = {}): Promise<void> => {
    const requestHeaders = headers();
    for (const [name, value] of Object.entries(headerFields))
      requestHeaders.set(name.replace(/^(?!Kv-)/, 'Kv-'), String(value));
    const { error } = (await nats.request(subject, body, { headers: requestHeaders, timeout: hangTimeoutMs })).json<{
      error?: object;
    }>();
    if (error !== undefined) throw error;
  };
  const calls: UnmodelledCalls = {
    connect: (options: object) => connect({ config: cluster.configOf('app-test'), ...options }),
    connectNats: (options: object) => connectNats({ servers, name: 'doors', ...options }, ['client']),
    // Options are checked before the bus is used.
    connectClient: (options: object) => connectClient({ close() {} } as never, { cluster: 'main', ...options }),
    'store.bucket': (options) => application.bucket('default', options),
    'store.ensureBucket': (options) => application.ensureBucket('default', options),
    'an index of store.ensureBucket': (options: object) =>
      application.ensureBucket('default', { indexes: [{ name: 'age', on: '$.age', ...options }] }),
    'bucket.findOne': (options) => bucket.findOne({ age: 1 }, options),
    'bucket.watch': (options) => bucket.watch(options),
    'bucket.replica': (options) => bucket.replica(options),
    'replica.fresh': (options) => replica.fresh(options),
    'bucket.lease': (options) => bucket.lease('{t}', options),
    'bucket.lock': (options) => bucket.lock('lock', options),
    'bucket.semaphore': (options) => bucket.semaphore('semaphore', 2, options),
    'bucket.elect': (options) => bucket.elect('election', 'me', options),
    'bucket.leaderOf': (options) => bucket.leaderOf('election', options),
    'admin.map': (options) => admin.map(options),
    'admin.nodeStatus': (options) => admin.nodeStatus('n1', options),
    'admin.transferLeader': (options) => admin.transferLeader(1, 'n1', options),
    'admin.rebuildReplica': (options) => admin.rebuildReplica(1, 'n1', options),
    'admin.metrics': (options) => admin.metrics('n1', options),
    'admin.manage': (options) => admin.manage({ op: 'removeBucket', name: 'nowhere' }, options),
    'client.admin.comparisons': (options) => client.admin.comparisons('n1', options),
    'client.admin.leases': (options) => client.admin.leases('n1', 1, options),
    'client.admin.traffic': (options) => client.admin.traffic('n1', options),
    'client.admin.mapEpoch': (options) => client.admin.mapEpoch('n1', options),
    'client.restoreMany': (options) => client.restoreMany('default', [], options),
    'client.takeOverMany': (options) => client.transport.takeOverMany('default', [], options),
    'client.admin.askForRecovery': (options) => client.admin.askForRecovery('n1', {} as never, options),
    'client.admin.askForBackup': (options) => client.admin.askForBackup('n1', {} as never, options),
    'client.scanReplicas': (options) =>
      client.scanReplicas('default', 'n1', [], options)[Symbol.asyncIterator]().next(),
    'new Kvm': (options) => new Kvm(nats as never, options),
    'kvm.open': (options) => kvm.open('default', options),
    'kvm.create': (options) => kvm.create('default', options),
    'kv.put': (options) => kv.put('key', 'value', options),
    'kv.get': (options) => kv.get('key', options),
    'kv.delete': (options) => kv.delete('key', options),
    'kv.purge': (options) => kv.purge('key', options),
    'kv.history': (options) => kv.history(options),
    'kv.watch': (options) => kv.watch(options),
    'kv.watch in JSON': (options) => request('kv.watch.default', jsonOf(options)),
    'kv.watch with headers beside JSON': (options) => request('kv.watch.default', '{}', options),
    'kv.watch with headers': (options) => request('kv.watch.default.>', '', options),
    'kv.batch in JSON': (options: object) =>
      request('kv.batch.default', jsonOf({ ops: [{ op: 'get', key: 'k' }], ...options })),
  };
  return [calls, () => replica.close()];
}

/** The message with which a call is refused as a bad request, or undefined if it is not. */
async function badRequestMessageOf(call: () => unknown): Promise<string | undefined> {
  try {
    await call();
    return undefined;
  } catch (thrown) {
    // ringraft/kv wraps the error in that of JetStream's client.
    const { cause } = thrown as Error;
    const { code, happened, message } = (isRingraftError(thrown) || cause === undefined ? thrown : cause) as Record<
      string,
      string
    >;
    return code === 'BAD_REQUEST' && happened === 'no' ? message : undefined;
  }
}

/** Beside a body, a read ignores an unknown header, as in every release. */
const callsIgnoringUnknownOptions = ['kv.watch with headers beside JSON'];

/** No option accepts NaN, except that in a header it is text. */
const freeTextHeaders = ['Kv-Filter', 'Kv-Since', 'Kv-Beat'];

/** The problems found with each call. An empty list means none. */
export async function problemsOutsideModel(doorCluster: DoorCluster): Promise<ReadonlyMap<string, readonly string[]>> {
  const [calls, close] = await callsOf(doorCluster);
  const problemsByCall = new Map<string, string[]>();
  for (const [title, call] of Object.entries(calls)) {
    const knownOptions = optionsOutsideModel[title as keyof UnmodelledCalls].split(' ').filter(Boolean);
    const refusal = (options: object): Promise<string | undefined> => badRequestMessageOf(() => call(options as never));
    const problems: string[] = [];
    problemsByCall.set(title, problems);
    for (const name of knownOptions.filter((option) => !freeTextHeaders.includes(option)))
      if ((await refusal({ [name]: Number.NaN })) === undefined) problems.push(`${name}: NaN is not refused`);
    if (callsIgnoringUnknownOptions.includes(title)) continue;
    const message = await refusal({ [unknownOption]: 1 });
    if (message === undefined) problems.push('an unknown option is not reported');
    const listedOptions = (namesListedIn({ error: { message } }) ?? []).filter((name) => !name.endsWith('B64'));
    for (const name of listedOptions)
      if (!knownOptions.includes(name)) problems.push(`the test does not know the option ${name}`);
    for (const name of knownOptions) {
      if (!listedOptions.includes(name)) problems.push(`${name} is not among its options`);
      if (!(await refusal({ [misspell(name)]: 1 }))?.includes(misspell(name)))
        problems.push(`${misspell(name)} is not refused by name`);
    }
  }
  await close();
  return problemsByCall;
}
