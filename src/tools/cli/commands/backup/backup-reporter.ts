/** Lets `kvctl backup` record the last successful backup in the cluster. */
import { resolve, sep } from 'node:path';
import { BackupReporter } from '../../../../client/admin/index.js';
import type { RingraftClient } from '../../../../client/core/index.js';
import type { Context } from '../../frame/context.js';

export const backupReporter = ({ clock, io }: Context, client: RingraftClient, location: string): BackupReporter =>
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
