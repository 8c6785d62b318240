/** The benchmark clients that are measured with single linearizable gets and puts only, an application's also with transactions. */
import type { PeerClient } from '../peer.js';
import { type BenchmarkOperationKind, type BenchmarkWorkload, isLoadWorkload, kindsOf } from '../workload.js';

const singleKeyKinds: readonly BenchmarkOperationKind[] = ['read', 'update', 'insert', 'read-modify-write'];
const applicationKinds: readonly BenchmarkOperationKind[] = [
  ...singleKeyKinds,
  'transact',
  'transact-apart',
  'transact-hot',
  'puts-apart',
];

const hasOnly = (kinds: readonly BenchmarkOperationKind[], workload: BenchmarkWorkload): boolean =>
  !isLoadWorkload(workload) &&
  workload.level === 'linearizable' &&
  kindsOf(workload).every((kind) => kinds.includes(kind));

export const singleKeyUnsupportedReason = (workload: BenchmarkWorkload): string | undefined =>
  hasOnly(singleKeyKinds, workload) ? undefined : 'is measured with single linearizable gets and puts only';

export const applicationUnsupportedReason = (workload: BenchmarkWorkload): string | undefined =>
  hasOnly(applicationKinds, workload)
    ? undefined
    : 'is measured with single linearizable gets, puts and transactions only';

function throwUnsupported(): never {
  throw new RangeError('this client is measured with single gets and puts only');
}

/** `putMany` is there to load the dataset. */
export const singleKeyClient = (route: string, calls: Pick<PeerClient, 'put' | 'get' | 'close'>): PeerClient => ({
  ...calls,
  routes: [route],
  useRoute: async () => {},
  putMany: async (keys, value) => void (await Promise.all(keys.map((key) => calls.put(key, value)))),
  getMany: throwUnsupported,
  transact: throwUnsupported,
  increment: throwUnsupported,
  scan: throwUnsupported,
  watch: throwUnsupported,
});
