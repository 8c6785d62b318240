/** The arguments that the backup commands share: the directory, the encryption key and the backup id. */
import { readFileSync } from 'node:fs';
import { resolve, sep } from 'node:path';
import { isRingraftError, messageOf, RingraftError } from '../../../../base/index.js';
import type { ClusterClient } from '../../../../protocol/calls/index.js';
import { BackupReporter } from '../../../../router/admin-tasks/index.js';
import { type BackupChain, keyCountOf, type Manifest, totalBytesOf } from '../../../backup/index.js';
import { openStorage, parseEncryptionKey, type Storage } from '../../../backup-targets/index.js';
import { type ProgressReporter, startProgress } from '../../../terminal/index.js';
import { type Arguments, flag, operand, option } from '../../frame/arguments.js';
import type { Context } from '../../frame/context.js';

export const directoryArgs = {
  directory: operand('Backup directory, or s3://BUCKET/FOLDER', { selects: true }),
  keyFile: option('File with the encryption key; without this key the backups cannot be restored'),
};

export type DirectoryArgs = Arguments<typeof directoryArgs>;

export const backupIdArgs = {
  ...directoryArgs,
  id: option('Backup id from `backup ls` [default: the newest]', { selects: true }),
  fromCluster: option('Cluster id from `backup ls`, if the directory holds backups of several clusters', {
    selects: true,
  }),
};

export const plaintextOption = flag('Write unencrypted even though the directory holds encrypted backups', {
  ignoresEnvironment: true,
});

export function allowsPlaintext(args: DirectoryArgs & { readonly plaintext: boolean }): boolean {
  if (!args.plaintext) return false;
  if (args.keyFile === undefined) return true;
  throw new RingraftError('BAD_REQUEST', '--plaintext cannot be combined with --key-file. Use one of them');
}

function readEncryptionKey(path: string | undefined): Buffer | undefined {
  if (path === undefined) return undefined;
  try {
    return parseEncryptionKey(readFileSync(path), path);
  } catch (error) {
    if (isRingraftError(error)) throw error;
    throw new RingraftError('CONFIG', `cannot read --key-file: ${messageOf(error)}`, { cause: error });
  }
}

export const openBackupStorage = ({ io }: Pick<Context, 'io'>, args: DirectoryArgs): Storage =>
  openStorage(args.directory, {
    env: io.env,
    encryptionKey: readEncryptionKey(args.keyFile),
  });

/** Backups smaller than this need no progress bar. */
const minBytesForProgressBar = 16 * 1024 * 1024;

export function fileProgress({ io }: Pick<Context, 'io'>, label: string, chain: BackupChain): ProgressReporter {
  const { bytes } = chain;
  return bytes < minBytesForProgressBar
    ? { advance: () => {}, stop: () => {} }
    : startProgress(io, label, bytes, 'bytes');
}

/** The fields of a backup in JSON output. */
export const backupFields = (manifest: Manifest): object => ({
  id: manifest.id,
  cluster: manifest.cluster,
  ...(manifest.clusterId === undefined ? {} : { clusterId: manifest.clusterId }),
  takenAtMs: manifest.takenAtMs,
  buckets: manifest.buckets.map(({ name }) => name),
  records: keyCountOf(manifest),
  files: manifest.files.length,
  bytes: totalBytesOf(manifest),
  isFull: manifest.bases === undefined,
  ...(manifest.consistency === undefined ? {} : { consistency: manifest.consistency }),
  ...(manifest.missing === undefined ? {} : { missing: manifest.missing }),
  ...(manifest.bases === undefined ? {} : { base: manifest.bases[0] }),
  ...(manifest.fullBecause === undefined ? {} : { fullBecause: manifest.fullBecause }),
});

/** Lets `kvctl backup` record the last successful backup in the cluster. */
export const backupReporter = ({ clock, io }: Context, client: ClusterClient, location: string): BackupReporter =>
  new BackupReporter({
    client,
    clock,
    // The path must be absolute, because the record is read from other working directories.
    location: location.includes('://') ? location : resolve(location) + sep,
    onFailure: (reason) =>
      void io.err.write(
        `kvctl: the backup is stored, but \`kvctl status\` may show an older one: ${reason}. No action is needed; the next backup updates it\n`,
      ),
  });
