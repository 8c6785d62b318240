/** Known bugs that show only where features meet, so that only the simulation of the whole store finds them; see `../mutants.ts`. */

import { KeptLease } from '../../../src/client/locks/index.js';
import { LedBucket } from '../../../src/node/multiraft/quotas/led-bucket.js';
import { clientMutants } from '../client-mutants.js';
import { leaseMeetingMutants } from '../lease-mutants.js';
import { lineageMutants } from '../lineage-mutants.js';
import { mirrorMutants } from '../mirror-mutants.js';
import { recoveryMutants } from '../recovery-mutants.js';

/** A holder renews its lease, and never looks at its key. */
function holderIgnoresItsKey(): void {
  Reflect.set(KeptLease.prototype, 'confirmKeys', async () => {});
  KeptLease.prototype.checkOnChange = () => {};
}

/** The versions of removed keys never give way in a full bucket. */
function historyFillsQuota(): void {
  LedBucket.prototype.dropsVersionsFor = () => false;
}

export const storeMutants = {
  ...leaseMeetingMutants,
  ...mirrorMutants,
  ...clientMutants,
  ...recoveryMutants,
  'token-of-another-history': lineageMutants['token-of-another-history'],
  'holder-ignores-its-key': holderIgnoresItsKey,
  'history-fills-quota': historyFillsQuota,
} as const;

export const isStoreMutant = (name: string): boolean => Object.hasOwn(storeMutants, name);
