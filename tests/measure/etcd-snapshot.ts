/**
 * Times `etcdctl snapshot` for the same number of keys on the same machine: the backup of one member, and its restore
 * into another one.
 */
import { execFile } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { seededRandom } from '../../src/base/index.js';
import { inPieces, numberedKey, randomValue } from '../../src/tools/load-generator/index.js';
import { unpackedPackages } from '../harness/benchmarks/debian-packages.js';
import { connectEtcd } from '../harness/benchmarks/etcd/client.js';
import { EtcdPeer } from '../harness/benchmarks/etcd/peer.js';
import type { PeerClient } from '../harness/benchmarks/peer.js';
import { serverPrograms } from '../harness/benchmarks/server-programs.js';
import { withProgress } from './progress.js';

const keysPerBatch = 100;
const batchesInFlight = 16;

const run = promisify(execFile);

export type SnapshotTimes = {
  readonly version: string;
  readonly saveMs: number;
  readonly restoreMs: number;
  readonly bytes: number;
};

async function timed(program: string, args: readonly string[]): Promise<number> {
  const beganMs = performance.now();
  await run(program, [...args], { env: { ...process.env, ETCDCTL_API: '3' } });
  return performance.now() - beganMs;
}

/** Writes the keys in [`first`, `end`). */
export async function loadEtcd(
  client: PeerClient,
  first: number,
  end: number,
  value: Buffer,
  onDone?: (keys: number) => void,
): Promise<void> {
  await inPieces({ count: end - first, perPiece: keysPerBatch, atOnce: batchesInFlight }, async (from, to) => {
    await client.putMany(
      Array.from({ length: to - from }, (_, at) => numberedKey('data', first + from + at)),
      value,
    );
    onDone?.(to - from);
  });
}

/** Returns undefined if etcd is neither installed nor obtainable. */
export async function etcdSnapshot(
  root: string,
  keys: number,
  valueBytes: number,
  say: (text: string) => void,
): Promise<SnapshotTimes | undefined> {
  const program = serverPrograms(['etcd'], true, say).etcd;
  if (program === undefined) return undefined;
  const [tools, clients] = unpackedPackages(['etcd-server', 'etcd-client'], say);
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
    const saveMs = await timed(join(clients as string, 'usr/bin/etcdctl'), [
      '--endpoints',
      servers[0] as string,
      'snapshot',
      'save',
      file,
    ]);
    const to = join(directory, 'restored');
    const restoreMs = await timed(join(tools as string, 'usr/bin/etcdutl'), [
      'snapshot',
      'restore',
      file,
      '--data-dir',
      to,
    ]);
    return { version: program.version, saveMs, restoreMs, bytes: statSync(file).size };
  } finally {
    await peer.stop();
    rmSync(directory, { recursive: true, force: true });
  }
}
