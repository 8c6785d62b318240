/** `kvctl backup create --consistency one`, and what the other commands say of such a backup. */
import { bytesIn, createLevelOneBackup, keysIn, type Manifest } from '../../backup/index.js';
import { RingraftError, TokenBucket } from '../../base/index.js';
import { survey } from '../../health/index.js';
import { exitCodes, type Io, json, write } from '../../terminal/index.js';
import { counted, formatBytes } from '../../text/index.js';
import { type Arguments, text } from '../frame/command.js';
import type { Context } from '../frame/context.js';
import { backupFields, storageIn } from './backup-options.js';
import { readableMap } from './without-majority.js';

export function warnOfLevelOne(io: Io, manifest: Manifest | undefined): void {
  if (manifest?.consistency !== 'one') return;
  const { id, leasedLeftOut = 0 } = manifest;
  const leased = leasedLeftOut > 0 ? `, and left out ${counted(leasedLeftOut, 'key')} on a lease` : '';
  io.err.write(
    `kvctl: backup ${id} is not of one moment: the newest acknowledged writes may be missing, ` +
      `and a transaction may be there in part. It has no history and no leases${leased}\n`,
  );
}

export async function createAtLevelOne(context: Context, args: Arguments, rate: number | undefined): Promise<number> {
  const { io, clock, signal, cluster, timeoutMs } = context;
  const client = await context.connect();
  const map = await readableMap(context, client);
  const ids = map.nodes.map(({ id }) => id);
  const nodes = (await survey(client, ids, timeoutMs)).filter(({ status }) => status !== undefined).map(({ id }) => id);
  const lost = map.shards.filter(({ replicas }) => !replicas.some(({ nodeId }) => nodes.includes(nodeId)));
  if (lost.length > 0) {
    const shards = lost.map(({ id }) => id).join(', ');
    throw new RingraftError('UNREACHABLE', `no backup was taken: no replica of shard ${shards} responds`);
  }
  const tokens = rate === undefined ? undefined : new TokenBucket(clock, rate);
  signal.addEventListener('abort', () => tokens?.close(), { once: true });
  const pace = async (bytes: number) => tokens?.take(bytes);
  const store = storageIn({ io }, args);
  const manifest = await createLevelOneBackup({ client, clock, signal, cluster, store, pace }, map, nodes);
  const what = `${counted(keysIn(manifest), 'key')}, ${formatBytes(bytesIn(manifest))}`;
  const line = `${manifest.id}: ${what} in ${text(args, 'directory')}\n`;
  await write(io.out, context.args.output === 'json' ? json(backupFields(manifest)) : line);
  warnOfLevelOne(io, manifest);
  if (manifest.silentNodes !== undefined) {
    io.err.write(`kvctl: leaderless buckets lack what only ${manifest.silentNodes.join(', ')} had\n`);
  }
  return exitCodes.ok;
}
