/** The loading, gets and scans of `big-data` on three members of etcd, with as many of the keys as etcd accepts. */
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { messageOf, seededRandom } from '../../src/base/index.js';
import { numberedKey, randomValue } from '../../src/tools/load-generator/index.js';
import { connectEtcd } from '../harness/benchmarks/etcd/client.js';
import { EtcdPeer } from '../harness/benchmarks/etcd/peer.js';
import { serverPrograms } from '../harness/benchmarks/server-programs.js';
import type { Dataset } from '../harness/benchmarks/workload.js';
import {
  anyKeyOf,
  type CourseOptions,
  type Figures,
  getsInFlight,
  loadInTenths,
  rateOf,
  scannedKeys,
  scansInFlight,
} from './big-data-course.js';
import { loadEtcd } from './etcd-snapshot.js';
import { diskBytesWritten, peakResidentBytes, processorSeconds } from './processor-time.js';
import type { Stage } from './program.js';

/** Returns undefined if etcd is neither installed nor obtainable. */
export async function runEtcdCourse({
  options,
  measured,
  violations,
  say,
}: Stage<CourseOptions>): Promise<Figures | undefined> {
  const program = serverPrograms(['etcd'], true, say).etcd;
  if (program === undefined) return undefined;
  const directory = join(measured.cluster.directory, 'etcd');
  mkdirSync(join(directory, 'logs'), { recursive: true });
  const peer = new EtcdPeer(program);
  measured.givenUp.addEventListener('abort', () => void peer.stop());
  try {
    const client = await connectEtcd((await peer.start({ directory, shards: 0 })).servers);
    const pids = peer.servers().map(({ pid }) => pid);
    const sum = (figure: (pid: number) => number): number => pids.reduce((all, pid) => all + figure(pid), 0);
    const value = randomValue(options.value, seededRandom(1));
    const figures: Figures = {};
    await loadInTenths(options.keys, (from, to) => loadEtcd(client, from, to, value), figures, say).catch((error) => {
      if (figures.keys === undefined) throw error;
      say(`etcd takes no more keys: ${messageOf(error)}`);
    });
    const keys = figures.keys ?? 0;
    figures.loadMicros = (1e6 * sum(processorSeconds)) / keys;
    const anyKey = (): string => numberedKey('data', anyKeyOf(keys));
    [figures.gets, figures.getsP99] = await rateOf(options.seconds, getsInFlight, async () => {
      if ((await client.get(anyKey(), 'linearizable')) === undefined) violations.add('etcd lacks a key');
    });
    [figures.scans, figures.scansP99] = await rateOf(options.seconds, scansInFlight, async () => {
      const found = await client.scan({ prefix: 'data' } as Dataset, anyKey(), scannedKeys);
      if (found !== scannedKeys) violations.add(`a scan of etcd has ${found} keys`);
    });
    figures.amplification = sum(diskBytesWritten) / (pids.length * keys * (anyKey().length + options.value));
    figures.peakBytes = Math.max(...pids.map(peakResidentBytes));
    await client.close();
    return figures;
  } finally {
    await peer.stop();
  }
}
