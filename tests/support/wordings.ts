/**
 * Texts of the product that tests count, wait for or branch on, because no code or field identifies them. Each stands
 * here once. A test that expects a line to be absent would otherwise still pass after the line has been reworded.
 */

/** How lines of a node's log begin, or a part that no other line has. */
export const logLines = {
  becameLeader: 'became leader',
  consumersServed: 'JetStream consumers are served',
  credentialsUnusable: 'cannot use the new credentials',
  engineDiskFull: 'the storage engine found the disk full',
  fatalError: 'stopping after a fatal error',
  olderDisk: 'this node runs on an older copy of its disk: its replicas are rebuilt',
  preferredLeaderTransfer: 'transferring leadership to the preferred node',
  replicaPromoted: 'promoting a new replica to voter',
  replicaStarted: 'started a new replica',
  replicaUnusable: 'a replica is unusable and will be rebuilt from its leader',
  servedWithoutDomain: 'served without a domain',
  snapshotInstalled: 'installed a snapshot',
  snapshotSent: 'sent a snapshot',
  snapshotTransferFailed: 'a snapshot transfer failed',
  staleReplicaFound: 'found a stale replica',
  waitingForFounders: 'waiting for the other founding nodes',
} as const;

/** How the messages of errors begin whose code also has other causes. */
export const errorTexts = {
  noServer: 'no NATS server answers',
  snapshotNotTaken: 'cannot take a snapshot',
} as const;
