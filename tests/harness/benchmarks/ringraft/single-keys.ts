/** The benchmark clients that are measured with single linearizable gets and puts only. */
import type { PeerClient } from '../peer.js';
import { type BenchmarkOperationKind, type BenchmarkWorkload, isLoadWorkload, kindsOf } from '../workload.js';

const singleKeyKinds: readonly BenchmarkOperationKind[] = ['read', 'update', 'insert', 'read-modify-write'];

export const singleKeyUnsupportedReason = (workload: BenchmarkWorkload): string | undefined =>
  !isLoadWorkload(workload) &&
  workload.level === 'linearizable' &&
  kindsOf(workload).every((kind) => singleKeyKinds.includes(kind))
    ? undefined
    : 'is measured with single linearizable gets and puts only';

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
  scan: throwUnsupported,
  watch: throwUnsupported,
});
