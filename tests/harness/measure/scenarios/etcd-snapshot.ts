/**
 * Times `etcdctl snapshot` for the same number of keys on the same machine: the backup of one member, and its restore
 * into another one.
 */
import { execFile } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { seededRandom } from '../../../../src/base/index.js';
import { forEachChunk, numberedKey, randomValue } from '../../../../src/tools/load-generator/index.js';
import { fetchPackages } from '../../benchmarks/debian-packages.js';
import { connectEtcd } from '../../benchmarks/etcd/client.js';
import { EtcdPeer } from '../../benchmarks/etcd/peer.js';
import type { PeerClient } from '../../benchmarks/peer.js';
import { findServerPrograms } from '../../benchmarks/server-programs.js';
import { withProgress } from '../runner/program.js';

const keysPerBatch = 100;
const batchesInFlight = 16;

const execFileAsync = promisify(execFile);

export type EtcdSnapshotTimes = {
  readonly version: string;
  readonly saveMs: number;
  readonly restoreMs: number;
  readonly bytes: number;
};

async function timeCommand(program: string, args: readonly string[]): Promise<number> {
  const startedMs = performance.now();
  await execFileAsync(program, [...args], { env: { ...process.env, ETCDCTL_API: '3' } });
  return performance.now() - startedMs;
}

/** Writes the keys in [`first`, `end`). */
export async function loadEtcd(
  client: PeerClient,
  first: number,
  end: number,
  value: Buffer,
  onDone?: (keys: number) => void,
): Promise<void> {
  await forEachChunk(
    { count: end - first, chunkSize: keysPerBatch, concurrency: batchesInFlight },
    async (from, to) => {
      await client.putMany(
        Array.from({ length: to - from }, (_, index) => numberedKey('data', first + from + index)),
        value,
      );
      onDone?.(to - from);
    },
  );
}

/** Returns undefined if etcd is neither installed nor obtainable. */
export async function measureEtcdSnapshot(
  root: string,
  keys: number,
  valueBytes: number,
  log: (text: string) => void,
): Promise<EtcdSnapshotTimes | undefined> {
  const program = findServerPrograms(['etcd'], true, log).etcd;
  if (program === undefined) return undefined;
  const [serverPackage, clientPackage] = fetchPackages(['etcd-server', 'etcd-client'], log);
  const directory = mkdtempSync(join(root, 'etcd-'));
  mkdirSync(join(directory, 'logs'));
  const peer = new EtcdPeer(program);
  try {
    const { servers } = await peer.start({ directory, shards: 0 });
    const client = await connectEtcd(servers);
    const value = randomValue(valueBytes, seededRandom(1));
    await withProgress('loading etcd', keys, (onDone) => loadEtcd(client, 0, keys, value, onDone));
    await client.close();
    const file = join(directory, 'snapshot.db');
    const saveMs = await timeCommand(join(clientPackage as string, 'usr/bin/etcdctl'), [
      '--endpoints',
      servers[0] as string,
      'snapshot',
      'save',
      file,
    ]);
    const restoreDirectory = join(directory, 'restored');
    const restoreMs = await timeCommand(join(serverPackage as string, 'usr/bin/etcdutl'), [
      'snapshot',
      'restore',
      file,
      '--data-dir',
      restoreDirectory,
    ]);
    return { version: program.version, saveMs, restoreMs, bytes: statSync(file).size };
  } finally {
    await peer.stop();
    rmSync(directory, { recursive: true, force: true });
  }
}
