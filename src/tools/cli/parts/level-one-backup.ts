/** `kvctl backup create --consistency one`, and the warnings that other commands print about such a backup. */
import { resolve } from 'node:path';
import { RingraftError, TokenBucket } from '../../../base/index.js';
import { counted, formatBytes } from '../../../base/text/index.js';
import {
  bytesIn,
  createLevelOneBackup,
  hasOrdinaryBackups,
  keysIn,
  type Manifest,
  refusePlaintext,
} from '../../backup/index.js';
import { type Io, json, write } from '../../terminal/index.js';
import { type Arguments, text } from '../frame/command.js';
import type { Context } from '../frame/context.js';
import { allowsPlaintext, backupFields, storageIn } from './backup-options.js';
import { endSalvage, findSurvivors, lackWords, levelOneWords } from './salvage.js';

export function warnOfLevelOne(io: Io, manifest: Manifest | undefined): void {
  if (manifest?.consistency !== 'one') return;
  const { id, leasedLeftOut = 0, missing } = manifest;
  const leased = leasedLeftOut > 0 ? `, and omits ${counted(leasedLeftOut, 'leased key')}` : '';
  io.err.write(
    `kvctl: backup ${id} was taken with --consistency one: ${levelOneWords}. It has no history and no leases${leased}\n`,
  );
  if (missing !== undefined) io.err.write(`kvctl: backup ${id} is incomplete: ${lackWords(missing)}\n`);
}

export const silentNodesWarning = (nodes: readonly string[]): string =>
  `${nodes.join(', ')} did not respond, so the backup lacks any leaderless writes that were stored only there. Take another backup once all nodes respond`;

/**
 * Suggests a sibling of the directory, quoted for a shell. A subdirectory would show up in listings of the directory.
 */
export function placeBeside(directory: string): string {
  const isUrl = directory.includes('://');
  const place = isUrl ? directory.replace(/\/+$/, '') : resolve(directory);
  if (/^\w+:\/\/[^/]+$/.test(place)) return 'NEW-DIRECTORY';
  return /^[\w@%+=:,./-]+$/.test(place) ? `${place}-salvage` : `'${place.replaceAll("'", "'\\''")}-salvage'`;
}

/** Returns why the directory cannot take a backup at level one, or undefined if it can. */
export async function levelOneConflict(context: Context, args: Arguments): Promise<RingraftError | undefined> {
  if (!(await hasOrdinaryBackups(storageIn(context, args)))) return undefined;
  const directory = text(args, 'directory');
  const why = `${directory} holds regular backups, and a restore would prefer this newer one, which may be inconsistent`;
  const command = `kvctl backup create --consistency one ${placeBeside(directory)}`;
  return new RingraftError('CONFLICT', `${why}. Use a separate directory, and keep your other options: ${command}`);
}

export async function createAtLevelOne(context: Context, args: Arguments, rate: number | undefined): Promise<number> {
  const { io, clock, signal } = context;
  const cluster = await context.findClusterName();
  const directory = text(args, 'directory');
  const store = storageIn({ io }, args);
  await refusePlaintext({ store, allowsPlaintext: allowsPlaintext(args) });
  const survivors = await findSurvivors(context, args);
  const client = await context.connect();
  const tokens = rate === undefined ? undefined : new TokenBucket(clock, rate);
  signal.addEventListener('abort', () => tokens?.close(), { once: true });
  const pace = async (bytes: number) => tokens?.take(bytes);
  const manifest = await createLevelOneBackup({ client, clock, signal, cluster, store, pace, survivors });
  const what = `${counted(keysIn(manifest), 'key')}, ${formatBytes(bytesIn(manifest))}`;
  const line = `${manifest.id}: ${what} in ${directory}\n`;
  await write(io.out, context.args.output === 'json' ? json(backupFields(manifest)) : line);
  warnOfLevelOne(io, manifest);
  if (manifest.silentNodes !== undefined) {
    io.err.write(`kvctl: ${silentNodesWarning(manifest.silentNodes)}\n`);
  }
  return endSalvage(context, survivors);
}
