/**
 * Goal: every public method has one deadline and one signal, however many steps it takes. Method: a table of calls runs
 * on a simulated node whose responses are late, and then stop.
 */
import test from '#ava';
import { isRingraftError, systemClock } from '../../../../src/base/index.js';
import { StoreAdministration } from '../../../../src/client/sdk/administration.js';
import { Bucket } from '../../../../src/client/sdk/bucket.js';
import { connectStoreAt } from '../../../../src/client/sdk/connect.js';
import { text } from '../../../../src/client/sdk/index.js';
import type { Store } from '../../../../src/client/sdk/store.js';
import { ClientBus, openGate } from '../../calls/client-process.js';
import { logIn } from '../../world/login.js';
import { SimProcess } from '../../world/sim-process.js';
import { startNodeServices } from '../scenario-service.js';
import { logins, storeScenario } from '../store-scenario.js';

const timeoutMs = 2000;
const maxLateMs = 250;
const where = { age: 1 };
const value = '{"age":1}';
const never = (): Promise<never> => new Promise(() => {});

type Fixture = {
  readonly store: Store;
  readonly bucket: Bucket<string>;
  readonly leaderless: Bucket<string>;
  /** A new name for a key, lock or bucket. */
  readonly name: string;
  readonly limits: { readonly timeout?: number; readonly signal?: AbortSignal };
  readonly lockLimits: { readonly wait?: number; readonly signal?: AbortSignal };
};
/** The first word of a row's name is the method. */
type CallTable = Readonly<Record<string, (fixture: Fixture) => Promise<unknown>>>;

const callsWithLimits: CallTable = {
  get: (f) => f.bucket.get('a', f.limits),
  history: (f) => f.bucket.history('a', f.limits),
  exists: (f) => f.bucket.exists('a', f.limits),
  leaderOf: (f) => f.bucket.leaderOf('a', f.limits),
  getMany: (f) => f.bucket.getMany(['a', 'b'], f.limits),
  getTogether: (f) => f.bucket.getTogether(['a', 'b', 'c'], f.limits),
  put: (f) => f.bucket.put(f.name, value, f.limits),
  create: (f) => f.bucket.create(f.name, value, f.limits),
  delete: (f) => f.bucket.delete(f.name, f.limits),
  getdel: (f) => f.bucket.getdel(f.name, f.limits),
  incr: (f) => f.bucket.incr(f.name, 1, f.limits),
  append: (f) => f.bucket.append(f.name, value, f.limits),
  touch: (f) => f.bucket.touch(f.name, '1h', f.limits),
  putMany: (f) => f.bucket.putMany([[f.name, value]], f.limits),
  deleteMany: (f) => f.bucket.deleteMany([f.name], f.limits),
  add: (f) => f.leaderless.add(f.name, value, f.limits),
  remove: (f) => f.leaderless.remove(f.name, value, f.limits),
  contains: (f) => f.leaderless.contains(f.name, value, f.limits),
  members: (f) => f.leaderless.members(f.name, f.limits),
  edit: (f) => f.leaderless.edit(f.name, [{ op: 'add', members: [value] }], f.limits),
  enable: (f) => f.store.bucket('flag').enable(f.name, f.limits),
  disable: (f) => f.store.bucket('flag').disable(f.name, f.limits),
  transaction: (f) => f.bucket.transaction().put(f.name, value).run(f.limits),
  update: (f) => f.bucket.update('a', String, f.limits),
  'update with a request id': (f) => f.bucket.update('a', String, { ...f.limits, requestId: f.name }),
  'update whose function hangs': (f) => f.bucket.update('a', never, f.limits),
  transact: (f) => f.store.transact(async (t) => t.put(f.bucket, f.name, `${await t.get(f.bucket, 'a')}`), f.limits),
  'transact whose function hangs': (f) => f.store.transact(never, f.limits),
  'transact whose function ignores errors': (f) =>
    f.store.transact(async (t) => {
      for (const key of 'abcdef') await t.get(f.bucket, key).catch(() => {});
    }, f.limits),
  scan: (f) => f.bucket.scan({ ...f.limits, withExpiry: true, limit: 1 }).next(),
  'scan of a snapshot': (f) => f.bucket.scan({ ...f.limits, snapshot: true }).next(),
  'scan of an unknown bucket': (f) => f.store.bucket('unknown').scan(f.limits).next(),
  keys: (f) => f.bucket.keys(f.limits).next(),
  count: (f) => f.bucket.count(f.limits),
  find: (f) => f.bucket.find(where, f.limits).next(),
  'findOne in an unknown index': (f) => f.bucket.findOne({ unknown: 1 }, f.limits),
  findCount: (f) => f.bucket.findCount(where, f.limits),
  findRank: (f) => f.bucket.findRank(where, 'a', f.limits),
  lock: (f) => f.bucket.lock(f.name, f.lockLimits),
  'lock that is held': (f) => f.bucket.lock('held', f.lockLimits),
  semaphore: (f) => f.bucket.semaphore(f.name, 2, f.lockLimits),
  elect: (f) => f.bucket.elect(f.name, value, f.lockLimits),
};

const callsWithStoreTimeout: CallTable = {
  lease: (f) => f.bucket.lease(`{${f.name}}`),
  'lock without waiting': (f) => f.bucket.lock(f.name, { wait: 0 }),
  ensureBucket: (f) => f.store.ensureBucket('ordered', { indexes: [{ name: f.name, on: '$.id' }] }),
};

const adminCalls: CallTable = {
  buckets: (f) => f.store.admin.buckets(),
  createBucket: (f) => f.store.admin.createBucket('sharded', { ifMissing: true }),
  changeBucket: (f) => f.store.admin.changeBucket('ordered', { description: f.name }),
  removeBucket: (f) => f.store.admin.removeBucket(f.name),
  createIndex: (f) => f.store.admin.createIndex('sharded', 'age', '$.age'),
  dropIndex: (f) => f.store.admin.dropIndex('sharded', f.name),
  map: (f) => f.store.admin.map(),
  manage: (f) => f.store.admin.manage({ op: 'view' }),
  metrics: (f) => f.store.admin.metrics('n1'),
  nodeStatus: (f) => f.store.admin.nodeStatus('n1'),
  transferLeader: (f) => f.store.admin.transferLeader(1, 'n1'),
  rebuildReplica: (f) => f.store.admin.rebuildReplica(1, 'n1'),
};

/** These withdraw from a queue, revoke a lease, release a snapshot or roll back a transaction after they have ended. */
const cleansUpPattern = /^(lock|semaphore|elect|lease|scan of a snapshot|update with a request id)/;
/** The client's look-out for a new map or a silent node belongs to no call, and a cancellation is part of cleaning up. */
const backgroundSubjectPattern = /\.(map|ping|cancel)\b|^\$SRV/;

test('the table has every method of a bucket and of the admin API', (t) => {
  const rows = Object.keys({ ...callsWithLimits, ...callsWithStoreTimeout, ...adminCalls });
  const withoutDeadline = ['constructor', 'watch', 'replica'];
  const internal = [
    'write',
    'entryOf',
    'errorContext',
    'storeValue',
    'keyBytes',
    'valueOf',
    'refuseForeignLease',
    'acquire',
    'refuseOtherKind',
  ];
  const known = [...rows.map((row) => row.split(' ')[0]), ...withoutDeadline, ...internal];
  const members = [Bucket, StoreAdministration].flatMap(({ prototype }) =>
    Object.entries(Object.getOwnPropertyDescriptors(prototype)),
  );
  t.deepEqual(
    members.filter(([name, member]) => member.value && !known.includes(name)).map(([name]) => name),
    [],
  );
});

/** How late each response is, and from when on none is sent. */
const links = [
  { delayMs: 0, silentFromMs: 0 },
  { delayMs: 950, silentFromMs: 900 },
  { delayMs: 200, silentFromMs: 500 },
];

for (const login of ['an administrator', 'an application'] as const) {
  const grants = logins[login] && [...logins[login], 'set', 'flag', 'unknown'];
  const newBus = (...args: ConstructorParameters<typeof ClientBus>): ClientBus => {
    const bus = new ClientBus(...args);
    if (grants !== undefined) logIn(bus, bus.process.clock, grants);
    return bus;
  };

  test.serial(
    `every call ends on time, and then sends nothing: ${login}`,
    storeScenario({ grants }, async (t, s, program) => {
      const { world } = s;
      for (const merge of ['set', 'flag'] as const)
        await s.manage({ op: 'createBucket', name: merge, mode: 'leaderless', merge });
      await s.manage({ op: 'createIndex', name: 'sharded', index: 'age', on: '$.age' });
      await s.wait(program.store.bucket('sharded').put('a', value));
      await s.wait(program.store.bucket('sharded').lock('held', { ttl: '1h' }));
      const problems = new Set<string>();
      let serial = 0;
      const check = async (row: string, call: CallTable[string], limit: string, link: (typeof links)[number]) => {
        const name = `n${++serial}`;
        const bus = newBus(s.cluster.network, new SimProcess(`program-${name}`, world, { rate: 1, wallOffsetMs: 0 }));
        const store = await connectStoreAt(bus, {
          cluster: 'sim',
          timeoutMs: limit === 'store' ? timeoutMs : 20_000,
          clientOptions: {},
        });
        const startMs = world.nowMs;
        const report = (event: string) => problems.add(`${row}, by ${limit}, ${link.delayMs} ms away: ${event}`);
        bus.responseGate = (_, forward) => {
          if (world.nowMs < startMs + link.silentFromMs) world.schedule(link.delayMs, forward);
        };
        let hasEnded = false;
        bus.onPublish = (subject) => {
          const isLate = world.nowMs > startMs + timeoutMs + 1;
          // An application's call cancels its open attempts on this subject as it ends.
          const isCancellation = subject.includes('.watch-at.') && !hasEnded;
          if (isLate && !isCancellation && !cleansUpPattern.test(row) && !backgroundSubjectPattern.test(subject))
            report(`sent ${subject}`);
        };
        const control = new AbortController();
        world.schedule(timeoutMs, () => control.abort());
        const { signal } = control;
        void call({
          store,
          name,
          bucket: store.bucket('sharded', { codec: text }),
          leaderless: store.bucket('set', { codec: text }),
          limits: limit === 'signal' ? { signal } : { timeout: timeoutMs },
          lockLimits: limit === 'signal' ? { signal } : { wait: timeoutMs },
        })
          .catch((error: unknown) => {
            if (!isRingraftError(error) || error.code === 'BAD_REQUEST') report(`threw ${error}`);
          })
          .then(() => {
            hasEnded = true;
          });
        await world.sleep(timeoutMs + maxLateMs);
        if (!hasEnded) report('still runs');
        await world.sleep(timeoutMs);
        bus.onPublish = () => {};
        bus.responseGate = openGate;
        await store.close();
      };
      const tables = {
        timeout: callsWithLimits,
        signal: callsWithLimits,
        store: { ...callsWithStoreTimeout, ...(grants ? {} : adminCalls) },
      };
      for (const [limit, table] of Object.entries(tables)) {
        for (const link of links)
          await s.wait(Promise.all(Object.entries(table).map(([row, call]) => check(row, call, limit, link))));
      }
      t.deepEqual([...problems], []);
    }),
  );

  test.serial(
    `connect waits its timeout for a node that is starting, and no longer: ${login}`,
    storeScenario({ grants }, async (t, s) => {
      const connect = (waitMs: number) =>
        ['sim', undefined].map((cluster) => {
          const process = new SimProcess(`program-${cluster}-${waitMs}`, s.world, { rate: 1, wallOffsetMs: 0 });
          return connectStoreAt(newBus(s.cluster.network, process), {
            cluster,
            timeoutMs: waitMs,
            clientOptions: {},
          }).then(
            (store) => store.close().then(() => 'connected'),
            ({ code }) => code,
          );
        });
      s.node('n1').crash(false);
      await s.runFor(1000);
      const patient = Promise.all(connect(40_000));
      t.deepEqual(await s.wait(Promise.all(connect(timeoutMs)), timeoutMs + 1), ['UNREACHABLE', 'UNREACHABLE']);
      s.node('n1').start();
      await s.until(() => s.cluster.unsettledReason() === undefined, 20_000, 'the node starts');
      await startNodeServices(s, s.node('n1'));
      t.deepEqual(await s.wait(patient), ['connected', 'connected']);
    }),
  );
}

test.serial(
  'a call with little time does not fail another that shares its request for the map',
  storeScenario({}, async (t, s, { store, bus }) => {
    bus.responseGate = (_, forward) => s.world.schedule(50, forward);
    const outcomes = await s.wait(Promise.allSettled([store.admin.map(10), store.admin.map()]));
    t.deepEqual(
      outcomes.map(({ status }) => status),
      ['rejected', 'fulfilled'],
    );
  }),
);

test.serial(
  'connect succeeds after a frozen server has used up its timeout',
  storeScenario({}, async (t, s) => {
    const bus = new ClientBus(s.cluster.network, new SimProcess('program-late', s.world, { rate: 1, wallOffsetMs: 0 }));
    const target = { cluster: 'sim', timeoutMs, clientOptions: {}, startedMs: systemClock.nowMs() - timeoutMs - 1 };
    await t.notThrowsAsync(s.wait(connectStoreAt(bus, target).then((store) => store.close())));
  }),
);

for (const [name, call] of Object.entries({
  'a transaction': (store: Store) => store.bucket('leaderless').transaction().put('a', value).run({ timeout: 100 }),
  'a bulk call': (store: Store) => store.bucket('unknown').getMany([], { timeout: 100 }),
})) {
  test.serial(
    `the look-up before the refusal of ${name} ends on time`,
    storeScenario({}, async (t, s, { store, bus }) => {
      bus.dropsResponses = true;
      await t.notThrowsAsync(s.wait(Promise.allSettled([call(store)]), 100 + maxLateMs));
    }),
  );
}
