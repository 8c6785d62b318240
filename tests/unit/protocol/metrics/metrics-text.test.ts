import test from '#ava';
import { compactTimestampOf, FixedLatencyHistogram } from '../../../../src/base/index.js';
import { metricsText } from '../../../../src/protocol/metrics/index.js';
import type { NodeStatus } from '../../../../src/protocol/wire/index.js';

const figures = (took: readonly number[]) => {
  const latencies = new FixedLatencyHistogram();
  for (const ms of took) latencies.record(0, compactTimestampOf(ms));
  return latencies.stats;
};

const status = (nodeId: string, more: object = {}): NodeStatus =>
  ({
    nodeId,
    cluster: 'main',
    version: '1"2',
    startedAtMs: 5000,
    memory: { residentBytes: 10, heapBytes: 5 },
    wal: { segments: 1, bytesOnDisk: 2, bytesWritten: 3, syncs: 4, isFull: false },
    shards: [],
    peers: [],
    diskSpeed: { writeMs: null, isSlow: false, othersWriteMs: null },
    counters: { gets: 7, cacheHits: 8, inflightOperations: 2, leaderlessGuestsWaitMs: 1500 },
    latencies: { operations: [], logSyncs: figures([]), eventLoop: figures([]) },
    ...more,
  }) as never;

const linesOf = async (statuses: readonly NodeStatus[], ofCluster?: Parameters<typeof metricsText>[1]) =>
  (await metricsText(statuses, ofCluster)).split('\n');

test('monotonic values are counters, and only counters', async (t) => {
  const lines = await linesOf([status('n1')]);
  const has = (line: string) => t.true(lines.includes(line), line);
  has('# TYPE ringraft_gets_total counter');
  has('ringraft_gets_total{node="n1",cluster="main"} 7');
  has('# TYPE ringraft_cache_hits_total counter');
  has('# TYPE ringraft_inflight_operations gauge');
  has('ringraft_leaderless_guests_wait_seconds{node="n1",cluster="main"} 1.5');
  has('ringraft_build_info{version="1\\"2",node="n1",cluster="main"} 1');
  t.false(
    lines.some((line) => /ringraft_(gets\{|cache_hits\{|wal_written_bytes\{|inflight_operations_total)/.test(line)),
  );
});

test('latencies are cumulative histograms in seconds', async (t) => {
  const operations = [
    { bucketKind: 'raft', level: 'linearizable', ...figures([0.2, 0.7, 0.9, 20_000]) },
    { bucketKind: 'leaderless', ...figures([1.5]) },
  ];
  const latencies = { operations, logSyncs: figures([3]), eventLoop: figures([]) };
  const lines = await linesOf([status('n1', { latencies })]);
  const reads = lines.filter((line) => line.startsWith('ringraft_read_seconds'));
  const labels = 'bucket_kind="raft",level="linearizable"';
  t.is(reads[0], `ringraft_read_seconds_bucket{${labels},node="n1",cluster="main",le="0.00025"} 1`);
  t.deepEqual(
    reads.map((line) => Number(line.split(' ')[1])),
    [1, 1, ...new Array(15).fill(3), 4, 20.00175, 4],
  );
  t.true(lines.includes('ringraft_write_seconds_sum{bucket_kind="leaderless",node="n1",cluster="main"} 0.0015'));
  t.true(lines.includes('ringraft_wal_sync_seconds_bucket{node="n1",cluster="main",le="0.002"} 0'));
  t.true(lines.includes('ringraft_wal_sync_seconds_bucket{node="n1",cluster="main",le="0.004"} 1'));
});

test('cluster metrics list each name once, with all nodes below it, and include unresponsive nodes', async (t) => {
  const gauges = [{ name: 'nodes', help: 'Nodes', value: 3 }];
  const lines = await linesOf([status('n1'), status('n2')], { cluster: 'main', silentNodes: ['n3'], gauges });
  t.is(lines.filter((line) => line === '# TYPE ringraft_up gauge').length, 1);
  const at = lines.indexOf('# TYPE ringraft_up gauge');
  t.deepEqual(lines.slice(at + 1, at + 4), [
    'ringraft_up{node="n1",cluster="main"} 1',
    'ringraft_up{node="n2",cluster="main"} 1',
    'ringraft_up{node="n3",cluster="main"} 0',
  ]);
  t.true(lines.includes('ringraft_cluster_nodes{cluster="main"} 3'));
});
