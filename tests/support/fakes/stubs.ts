/** A client and a router with only the members that a test gives them. Any other member throws when it is called. */
import { newestFeatureLevel, seededRandom, systemClock } from '../../../src/base/index.js';
import type { DirectClient } from '../../../src/client/direct/index.js';
import type { Admin } from '../../../src/protocol/calls/index.js';
import type { RouterParts } from '../../../src/router/index.js';

export function unused(): never {
  throw new RangeError('the test does not expect this call');
}

/** How a read was served, for the result of a fake. */
export const served = { consistency: 'linearizable', maybeStale: false } as const;

const admin: Admin = {
  manage: unused,
  nodeStatus: unused,
  transferLeader: unused,
  rebuildReplica: unused,
  comparisons: unused,
  leases: unused,
  inspectSource: unused,
  metrics: unused,
  traffic: unused,
  mapEpoch: unused,
  askForBackup: unused,
  askForRecovery: unused,
  hasSingleServer: false,
};

const ordered: RouterParts['ordered'] = {
  lastVersion: unused,
  versionAt: unused,
  write: unused,
  trim: unused,
  trimKey: unused,
  replay: unused,
  skip: unused,
  versions: unused,
  copy: unused,
};

const forwarded: RouterParts['forwarded'] = {
  execute: unused,
  executeInOrder: unused,
  executeInBulk: unused,
  executeTransactions: unused,
};

const shared = {
  get: unused,
  getMany: unused,
  exists: unused,
  history: unused,
  put: unused,
  delete: unused,
  transact: unused,
  scan: unused,
  count: unused,
  find: unused,
  findCount: unused,
  findRank: unused,
  bucketNamed: unused,
  map: unused,
  latestMap: unused,
  scanReplicas: unused,
  restoreMany: unused,
  paged: { supportsPagedPuts: () => false, write: unused },
};

/** Each member is optional, and so is each member of these parts. */
type Given<Whole, Part extends keyof Whole> = Partial<Omit<Whole, Part>> & { [Name in Part]?: Partial<Whole[Name]> };

export const stubClient = (given: Given<DirectClient, 'admin' | 'ordered'> = {}): DirectClient => ({
  ...shared,
  lookUp: unused,
  getdel: unused,
  incr: unused,
  append: unused,
  touch: unused,
  grant: unused,
  renew: unused,
  revoke: unused,
  lease: unused,
  add: unused,
  remove: unused,
  contains: unused,
  members: unused,
  edit: unused,
  enable: unused,
  disable: unused,
  run: unused,
  putMany: unused,
  deleteMany: unused,
  batch: unused,
  getTogether: unused,
  close: unused,
  maxPayloadBytes: 1024 * 1024,
  isConnected: () => true,
  lifetimeFallback: () => undefined,
  errorForRepeatedRequest: (_requestId, error) => error,
  ...given,
  admin: { ...admin, ...given.admin },
  ordered: { ...ordered, ...given.ordered },
});

export const stubRouter = (given: Given<RouterParts, 'admin' | 'ordered' | 'forwarded'> = {}): RouterParts => ({
  ...shared,
  takeOverMany: unused,
  stamped: {
    clock: systemClock,
    random: seededRandom(1),
    timeoutMs: 1000,
    routes: { routeAt: unused },
    buckets: { known: unused, find: unused, after: unused, isSame: unused, checkHistory: unused },
    submit: unused,
    uniqueWrites: unused,
  },
  snapshots: { take: unused, named: unused },
  waitsForLeader: false,
  featureLevel: newestFeatureLevel,
  ...given,
  admin: { ...admin, ...given.admin },
  ordered: { ...ordered, ...given.ordered },
  forwarded: { ...forwarded, ...given.forwarded },
});
