/** `kvctl backup create --consistency one`, and the warnings that other commands print about such a backup. */
import { resolve } from 'node:path';
import { RingraftError, TokenBucket } from '../../../../base/index.js';
import { formatBytes, pluralize } from '../../../../base/text/index.js';
import {
  createLevelOneBackup,
  hasConsistentBackups,
  keyCountOf,
  type Manifest,
  refuseAccidentalPlaintext,
  totalBytesOf,
} from '../../../backup/index.js';
import type { Io } from '../../../terminal/index.js';
import type { Context } from '../../frame/context.js';
import { allowsPlaintext, backupFields, type DirectoryArgs, openBackupStorage } from './backup-options.js';
import { findSurvivors, levelOneCaveat, missingShareText, reportSalvageOutcome, type SalvageArgs } from './salvage.js';

export function warnOfLevelOne(io: Io, manifest: Manifest | undefined): void {
  if (manifest?.consistency !== 'one') return;
  const { id, leasedLeftOut = 0, missing } = manifest;
  const leasedKeysText = leasedLeftOut > 0 ? `, and omits ${pluralize(leasedLeftOut, 'leased key')}` : '';
  io.err.write(
    `kvctl: backup ${id} was taken with --consistency one: ${levelOneCaveat}. It has no history and no leases${leasedKeysText}\n`,
  );
  if (missing !== undefined) io.err.write(`kvctl: backup ${id} is incomplete: ${missingShareText(missing)}\n`);
}

export const silentNodesWarning = (nodes: readonly string[]): string =>
  `${nodes.join(', ')} did not respond, so the backup lacks any leaderless writes that were stored only there. Take another backup once all nodes respond`;

/**
 * Suggests a sibling of the directory, quoted for a shell. A subdirectory would show up in listings of the directory.
 */
export function suggestSiblingDirectory(directory: string): string {
  const isUrl = directory.includes('://');
  const location = isUrl ? directory.replace(/\/+$/, '') : resolve(directory);
  if (/^\w+:\/\/[^/]+$/.test(location)) return 'NEW-DIRECTORY';
  return /^[\w@%+=:,./-]+$/.test(location) ? `${location}-salvage` : `'${location.replaceAll("'", "'\\''")}-salvage'`;
}

/** Returns why the directory cannot take a backup at level one, or undefined if it can. */
export async function levelOneConflict(context: Context, args: DirectoryArgs): Promise<RingraftError | undefined> {
  if (!(await hasConsistentBackups(openBackupStorage(context, args)))) return undefined;
  const { directory } = args;
  const reason = `${directory} holds regular backups, and a restore would prefer this newer one, which may be inconsistent`;
  const command = `kvctl backup create --consistency one ${suggestSiblingDirectory(directory)}`;
  return new RingraftError('CONFLICT', `${reason}. Use a separate directory, and keep your other options: ${command}`);
}

export async function createAtLevelOne(
  context: Context,
  args: DirectoryArgs & SalvageArgs & { readonly plaintext: boolean },
  maxBytesPerSecond: number | undefined,
): Promise<number> {
  const { io, clock, signal } = context;
  const cluster = await context.findClusterName();
  const { directory } = args;
  const store = openBackupStorage({ io }, args);
  await refuseAccidentalPlaintext({ store, allowsPlaintext: allowsPlaintext(args) });
  const survivors = await findSurvivors(context, args);
  const client = await context.connect();
  const rateLimiter = maxBytesPerSecond === undefined ? undefined : new TokenBucket(clock, maxBytesPerSecond);
  signal.addEventListener('abort', () => rateLimiter?.close(), { once: true });
  const throttle = async (bytes: number) => rateLimiter?.acquire(bytes);
  const manifest = await createLevelOneBackup({ client, clock, signal, cluster, store, throttle, survivors });
  const summary = `${pluralize(keyCountOf(manifest), 'key')}, ${formatBytes(totalBytesOf(manifest))}`;
  const line = `${manifest.id}: ${summary} in ${directory}\n`;
  await context.print(backupFields(manifest), line);
  warnOfLevelOne(io, manifest);
  if (manifest.silentNodes !== undefined) {
    io.err.write(`kvctl: ${silentNodesWarning(manifest.silentNodes)}\n`);
  }
  return reportSalvageOutcome(context, survivors);
}
