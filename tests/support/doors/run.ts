/** Starts a secured cluster, connects through every API, and runs all cases in a random order. */
import { seededRandom } from '../../../src/base/index.js';
import { connectClient } from '../../../src/client/direct/index.js';
import { connect } from '../../../src/index.js';
import { loadConfig } from '../../../src/protocol/config/index.js';
import { connectNats } from '../../../src/protocol/transport/index.js';
import { readState } from '../../../src/tools/local-cluster/state.js';
import { SecureCluster } from '../real-cluster/secure-cluster.js';
import { until } from '../until.js';
import { type DoorCase, DoorCases } from './cases.js';
import { clientDoors } from './client-doors.js';
import { hangTimeoutMs } from './door.js';
import { CallGenerator, dataBuckets, keys, missingBucket, permanentIndexes } from './generator.js';
import { applicationKvctlDoor, kvctlDoors } from './kvctl-doors.js';
import { readsOfKey } from './model.js';
import { natsDoors } from './nats-doors.js';
import { checkDuringOutage, checkWithoutQuorum } from './outage.js';
import { oversizedTransactions, requestIdsWithUniqueIndex } from './scenarios.js';
import { ModelSession } from './session.js';
import { storeDoor } from './store-door.js';
import { callOf } from './vocabulary.js';

/** One node, so that every read level and every leaderless write has one possible result. Four shards, so that transactions span several. */
export async function openCluster(seed: number) {
  const buckets = [...Object.keys(dataBuckets), missingBucket, 'default'];
  const initArguments = ['--nodes', 'n1', '--no-buckets', '--app', `test:${buckets.join(',')}`];
  const cluster = await SecureCluster.start(initArguments, ['--shards', '4']);
  const { nats, cluster: name } = loadConfig(cluster.configOf('admin'));
  const bus = await connectNats({ ...nats, name: 'doors' }, ['client']);
  const client = await connectClient(bus, { cluster: name, timeoutMs: hangTimeoutMs, ownsBus: true });
  const administrator = await connect({ config: cluster.configOf('admin'), timeout: hangTimeoutMs });
  const application = await connect({ config: cluster.configOf('app-test'), timeout: hangTimeoutMs });
  const logins = { application: await cluster.connectAs('app-test'), administrator: await cluster.connectAs('admin') };
  const random = seededRandom(seed);
  const directDoors = clientDoors(client, random);
  const doors = {
    ...natsDoors(logins, random),
    ...directDoors,
    admin: storeDoor('administrator', administrator, random),
    app: storeDoor('application', application, random),
    ...kvctlDoors(cluster.configOf('admin'), cluster.root, directDoors.direct),
    kvctlApp: applicationKvctlDoor(cluster.configOf('app-test'), cluster.root, directDoors.direct),
  };
  async function close(): Promise<void> {
    await Promise.all([client.close(), administrator.close(), application.close()]);
    await cluster.stop();
  }
  return { seed, random, cluster, client, administrator, application, logins, doors, close };
}

export type DoorCluster = Awaited<ReturnType<typeof openCluster>>;

/** Waits until the node has the newest map, and its shards have the indexes of that map. */
async function settle({ client, administrator }: DoorCluster): Promise<void> {
  const { epoch, buckets } = (await administrator.admin.map()).map;
  const expectedIndexes = buckets.flatMap(({ indexes = [], isRemoved }) => (isRemoved ? [] : indexes));
  await until('the node knows of the change', async () => (await client.admin.mapEpoch('n1')) >= epoch);
  await until('the indexes are as the map says', async () => {
    const { indexes = [] } = await client.admin.nodeStatus('n1');
    const isBuilt = ({ id }: { readonly id: number }): boolean =>
      indexes.some((builtIndex) => builtIndex.id === id && builtIndex.part === 1);
    return indexes.length === expectedIndexes.length && expectedIndexes.every(isBuilt);
  });
  await client.map();
}

/** The share of the optional cases that run. A command of kvctl costs as much as twenty calls of a client. */
export type CaseShare = { readonly percent: number; readonly kvctlPercent: number };

/** Throws at the first difference from the model. Returns the number of steps for each API. */
export async function runDoors(doorCluster: DoorCluster, share: CaseShare): Promise<ReadonlyMap<string, number>> {
  const { seed, random, cluster, administrator } = doorCluster;
  const { direct, asData, admin, app, kvctl, kvctlJson, kvctlApp } = doorCluster.doors;
  const doors = Object.values(doorCluster.doors);
  const session = new ModelSession({
    seed,
    readDoorOf: ({ op }) => (op === 'buckets' ? admin : direct),
    settle: () => settle(doorCluster),
  });
  const generator = new CallGenerator(random, session);
  const cases = new DoorCases(session, generator, doors, [direct, admin]);

  // The model begins without the bucket `default`.
  for (const { name } of await administrator.admin.buckets()) await administrator.admin.removeBucket(name);
  for (const [name, settings] of Object.entries(dataBuckets)) {
    await session.run({ door: admin, call: callOf('createBucket', name, '', '', settings) });
  }
  for (const index of permanentIndexes) {
    await session.run({ door: admin, call: callOf('createIndex', 'users', index, `$.${index}`) });
  }
  // The node's own client remembers the removed buckets and their kinds until a request for one of them reaches a shard.
  await session.run({ door: doorCluster.doors.json, call: callOf('get', 'plain', 'c') });
  const plannedCases: DoorCase[] = [
    () => oversizedTransactions(session, doors, direct),
    () => requestIdsWithUniqueIndex(session, doors, admin),
  ];
  for (const door of doors) {
    const isKvctl = [kvctl, kvctlJson, kvctlApp].includes(door);
    const doorCases = await cases.casesFor(door, isKvctl ? share.kvctlPercent : share.percent);
    // Both logins share kvctl's parsing, so a short run tries only a part of the cases with the application's.
    const count = door === kvctlApp ? Math.ceil((doorCases.length * share.percent) / 100) : doorCases.length;
    plannedCases.push(...(count < doorCases.length ? generator.shuffled(doorCases).slice(0, count) : doorCases));
  }
  for (const runCase of generator.shuffled(plannedCases)) await runCase();
  for (const name of Object.keys(dataBuckets)) {
    const reads = keys.flatMap((key) => readsOfKey(session.state, name, key));
    await session.check([...reads, callOf('scan', name)], direct, callOf('scan', name));
  }
  const reads = await checkWithoutQuorum(session, doors);
  const [node] = readState(cluster.stateDirectory)?.nodes ?? [];
  const calls = await checkDuringOutage(session, cases, [direct, asData, admin, app], node?.pid as number);
  return new Map([
    ...session.stepsByDoor,
    ['all doors without a quorum', reads],
    ['all clients while the node is stopped', calls],
  ]);
}
