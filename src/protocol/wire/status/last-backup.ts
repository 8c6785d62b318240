/** The newest point in time to which a backup can restore every bucket, as the system shard records it. */

/** `archive`: a point in time of `kvctl backup archive`. */
export const backupKinds = ['backup', 'archive'] as const;
export const maxBackupLocationLength = 500;

export type FinishedBackup = {
  readonly kind: (typeof backupKinds)[number];
  /** A URL, or a directory on the machine that took the backup. */
  readonly location: string;
  /**
   * The age of the state that the backup restores. Unlike a timestamp, an age does not depend on the sender's clock
   * being right.
   */
  readonly ageMs: number;
};

export type LastBackup = FinishedBackup & { readonly takenAtMs: number };
