/** The loading, gets and scans of `big-data` on three members of etcd, with as many of the keys as etcd accepts. */
import { join } from 'node:path';
import { messageOf, seededRandom } from '../../../../src/base/index.js';
import { forEachChunk, numberedKey, randomValue } from '../../../../src/tools/load-generator/index.js';
import { cpuSeconds, diskBytesWritten, peakResidentBytes } from '../../../support/real-cluster/process-stats.js';
import { connectEtcd } from '../../benchmarks/etcd/client.js';
import { EtcdPeer } from '../../benchmarks/etcd/peer.js';
import type { PeerClient } from '../../benchmarks/peer.js';
import { findServerPrograms } from '../../benchmarks/server-programs.js';
import { sumOf } from '../../benchmarks/shared/statistics.js';
import type { Dataset } from '../../benchmarks/workload.js';
import type { MeasurementContext } from '../runner/program.js';
import {
  type BigDataOptions,
  type BigDataStats,
  getsInFlight,
  loadInTenths,
  measureRate,
  randomKeyNumber,
  scannedKeys,
  scansInFlight,
} from './big-data.js';

const keysPerBatch = 100;
const batchesInFlight = 16;

/** Writes the keys in [`first`, `end`). */
const loadEtcd = (client: PeerClient, first: number, end: number, value: Buffer): Promise<void> =>
  forEachChunk({ count: end - first, chunkSize: keysPerBatch, concurrency: batchesInFlight }, (from, to) => {
    const keys = Array.from({ length: to - from }, (_, index) => numberedKey('data', first + from + index));
    return client.putMany(keys, value);
  });

/** Returns undefined if etcd is neither installed nor obtainable. */
export async function runEtcdScenario({
  options,
  measuredCluster,
  violations,
  log,
}: MeasurementContext<BigDataOptions>): Promise<BigDataStats | undefined> {
  const program = findServerPrograms(['etcd'], true, log).etcd;
  if (program === undefined) return undefined;
  const directory = join(measuredCluster.cluster.directory, 'etcd');
  const peer = new EtcdPeer(program);
  measuredCluster.abortSignal.addEventListener('abort', () => void peer.stop());
  try {
    const client = await connectEtcd((await peer.start({ directory, shards: 0 })).servers);
    const pids = peer.servers().map(({ pid }) => pid);
    const value = randomValue(options.value, seededRandom(1));
    const stats: BigDataStats = {};
    await loadInTenths(options.keys, (from, to) => loadEtcd(client, from, to, value), stats, log).catch((error) => {
      if (stats.keys === undefined) throw error;
      log(`etcd takes no more keys: ${messageOf(error)}`);
    });
    const keys = stats.keys ?? 0;
    stats.loadMicros = (1e6 * sumOf(pids.map(cpuSeconds))) / keys;
    const randomKey = (): string => numberedKey('data', randomKeyNumber(keys));
    [stats.gets, stats.getsP99] = await measureRate(options.seconds, getsInFlight, async () => {
      if ((await client.get(randomKey(), 'linearizable')) === undefined) violations.add('etcd lacks a key');
    });
    [stats.scans, stats.scansP99] = await measureRate(options.seconds, scansInFlight, async () => {
      const foundCount = await client.scan({ prefix: 'data' } as Dataset, randomKey(), scannedKeys);
      if (foundCount !== scannedKeys) violations.add(`a scan of etcd has ${foundCount} keys`);
    });
    stats.amplification =
      sumOf(pids.map(diskBytesWritten)) / (pids.length * keys * (randomKey().length + options.value));
    stats.peakBytes = Math.max(...pids.map(peakResidentBytes));
    await client.close();
    return stats;
  } finally {
    await peer.stop();
  }
}
