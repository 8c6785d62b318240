/** Goal: the command line selects what is measured, and invalid options are rejected with a hint. */
import test from '#ava';
import { RingraftError } from '../../../../src/base/index.js';
import { catalogue, parseCompareFlags, selectWorkloads } from '../../../harness/benchmarks/index.js';

const flags = (...args: string[]) => parseCompareFlags(args);
const names = (only?: string): string[] =>
  (only === undefined ? flags() : flags('--only', only)).workloads.map(({ name }) => name);

test('by default every workload is measured three times, and systems with equal guarantees come first', (t) => {
  const all = flags();
  t.deepEqual(all.peers, ['plain', 'application', 'ringraft', 'etcd', 'jetstream-sync', 'jetstream', 'etcd-tls']);
  t.like(all, {
    repeats: 3,
    seconds: 5,
    maxSliceSeconds: 0.25,
    shards: 16,
    brokers: 3,
    installed: false,
    maxProcesses: 2,
    json: false,
    quick: false,
  });
  t.deepEqual(
    names(),
    catalogue().map(({ name }) => name),
  );
  for (const wanted of ['put@1024', 'stale-get@64', 'get@256/64KiB', 'put@256/16B', 'ycsb-f@256', 'batch-get@16']) {
    t.true(names().includes(wanted), wanted);
  }
});

test('--quick runs six workloads once, unless others are selected', (t) => {
  const quick = flags('--quick');
  t.is(quick.workloads.length, 6);
  t.like(quick, { repeats: 1, seconds: 2 });
  t.deepEqual(
    flags('--quick', '--only', 'put@1').workloads.map(({ name }) => name),
    ['put@1'],
  );
  t.is(flags('--quick', '--repeats', '2').repeats, 2);
});

test('families and single workloads are selected by name, without duplicates and in a fixed order', (t) => {
  t.deepEqual(names('put'), ['put@1', 'put@16', 'put@64', 'put@256', 'put@1024']);
  t.deepEqual(names('get@16,put@1,get@16'), ['put@1', 'get@16']);
  t.deepEqual(names('shards-64'), ['shards-64/put@256', 'shards-64/get@256']);
  t.deepEqual(names('keys'), ['keys/load', 'keys/get@256']);
  t.is(names('ycsb').length, 6);
  t.deepEqual(names('ycsb-e'), ['ycsb-e@256']);
  t.deepEqual(names('batch'), ['batch-put@16', 'batch-get@16']);
  t.is(names('sizes').length, 12);
  t.is(names('shards').length, 10);
  t.is(names('matrix').length, 60);
});

test('workloads that are not in the catalogue can be named', (t) => {
  const [put] = flags('--only', 'put@8/4KiB').workloads;
  t.like(put, { name: 'put@8/4KiB', inFlight: 8, dataset: { prefix: 'v4096', records: 16_384, valueBytes: 4096 } });
  const [sharded] = flags('--only', 'shards-8/get@32').workloads;
  t.like(sharded, { name: 'shards-8/get@32', shards: 8, inFlight: 32 });
  t.like(flags('--only', 'ycsb-b@3').workloads[0], { inFlight: 3, keys: 'zipfian' });
});

test('the shares of every mix add up to 1', (t) => {
  for (const { name, mix } of catalogue()) {
    const sum = mix.reduce((total, [, share]) => total + share, 0);
    t.true(name === 'keys/load' ? sum === 0 : Math.abs(sum - 1) < 1e-9, name);
  }
});

test('--records and --many-keys set the dataset sizes', (t) => {
  const all = flags('--records', '500', '--many-keys', '2000', '--only', 'put@1,keys,get@256/64KiB').workloads;
  t.deepEqual(
    all.map(({ name, dataset }) => [name, dataset.records]),
    [
      ['put@1', 500],
      ['get@256/64KiB', 500],
      ['keys/load', 2000],
      ['keys/get@256', 2000],
    ],
  );
});

test('Ringraft is always measured, and the other systems as selected', (t) => {
  t.deepEqual(flags('--peers', 'jetstream,etcd').peers, ['ringraft', 'etcd', 'jetstream']);
  t.deepEqual(flags('--peers', 'ringraft').peers, ['ringraft']);
  t.deepEqual(flags('--peers', 'plain', '--before', 'kvd.js').peers, ['plain', 'ringraft', 'before-plain', 'before']);
  t.deepEqual(flags('--peers', 'ringraft', '--before', 'kvd.js').peers, ['ringraft', 'before']);
  t.deepEqual(flags('--peers', 'application,etcd', '--before', 'kvd.js').peers.slice(3), [
    'etcd-tls',
    'before-application',
    'before',
  ]);
});

test('the ordered bucket and nats.js are measured only on request', (t) => {
  t.false(flags().usesNatsJs);
  t.like(flags('--peers', 'jetstream,ordered', '--nats-js'), {
    peers: ['ringraft', 'ordered', 'jetstream'],
    usesNatsJs: true,
  });
});

test('peers have counterparts in another build and without leaf links, and can be limited to some workloads', (t) => {
  const { peers, workloadsByPeer } = flags(
    '--peers',
    'plain,ordered:put@1+get@1',
    '--without-leaf',
    '--before',
    'kvd.js',
  );
  t.deepEqual(peers.slice(3), ['no-leaf-plain', 'no-leaf-ordered', 'before-plain', 'before', 'before-ordered']);
  t.deepEqual([...workloadsByPeer], [['ordered', ['put@1', 'get@1']]]);
});

test('invalid options are rejected', (t) => {
  const refused: readonly [string[], RegExp][] = [
    [['--only', 'get', '--peers', 'etcd:put@1'], /"put@1" is not a selected workload/],
    [['--peers', 'ringraft:put@1'], /runs every workload/],
    [['--peers', 'etcd', '--without-leaf'], /needs one of the peers/],
    [['--only', 'puts'], /no workload puts/],
    [['--only', 'put@0'], /put@0/],
    [['--only', 'put@99999'], /put@99999/],
    [['--only', 'put@1/1MiB'], /values have 1 to/],
    [['--only', 'put@1/0B'], /values have 1 to/],
    [['--only', 'ycsb-z@1'], /ycsb-z@1/],
    [['--only', 'constructor@1'], /constructor@1/],
    [['--only', ''], /--only/],
    [['--only', 'put,,get'], /--only/],
    [['--peers', 'redis'], /no redis/],
    [['--peers', 'etcd', '--nats-js'], /--nats-js needs one of the peers/],
    [['--repeats', '0'], /--repeats/],
    [['--seconds', 'long'], /invalid duration/],
    [['--slice', '0'], /too short/],
    [['-o', 'xml'], /xml/],
    [['--fast'], /--fast/],
    [['extra'], /extra/],
  ];
  for (const [args, message] of refused) {
    const error = t.throws(() => flags(...args), { instanceOf: RingraftError, message }, args.join(' '));
    t.is(error?.code, 'BAD_REQUEST');
  }
});

test('every workload of the catalogue is found by its own name', (t) => {
  for (const workload of catalogue()) t.deepEqual(selectWorkloads([workload.name], false), [workload]);
});
