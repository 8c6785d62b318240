/** Release 0.1 exported these counters as gauges. The gauges remain, alongside the counters. */

export const countersAlsoAsGauges: ReadonlySet<string> = new Set([
  'batches',
  'deletes',
  'diskStalls',
  'envelopesReceived',
  'envelopesSent',
  'expiredReclaimed',
  'gets',
  'logTrims',
  'puts',
  'raftMessagesDropped',
  'raftMessagesSent',
  'readIndexRequests',
  'refused',
  'replicasRebuilt',
  'replicasRemoved',
  'resultMessages',
  'results',
  'scans',
  'snapshotBytesReceived',
  'snapshotBytesSent',
  'snapshotsInstalled',
  'snapshotsSent',
  'turns',
]);

export const olderNameHelp = (name: string): string => `The older name of ringraft_${name}_total`;
