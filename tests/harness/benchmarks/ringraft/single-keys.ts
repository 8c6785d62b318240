/** The benchmark clients that are measured with single linearizable gets and puts only. */
import type { PeerClient } from '../peer.js';
import { isLoading, kindsOf, type OperationKind, type Workload } from '../workload.js';

const singleKinds: readonly OperationKind[] = ['read', 'update', 'insert', 'read-modify-write'];

export const lackOfSingleKeys = (workload: Workload): string | undefined =>
  !isLoading(workload) &&
  workload.level === 'linearizable' &&
  kindsOf(workload).every((kind) => singleKinds.includes(kind))
    ? undefined
    : 'is measured with single linearizable gets and puts only';

function unmeasured(): never {
  throw new RangeError('this client is measured with single gets and puts only');
}

/** `putMany` is there to load the dataset. */
export const singleKeyClient = (route: string, calls: Pick<PeerClient, 'put' | 'get' | 'close'>): PeerClient => ({
  ...calls,
  routes: [route],
  takeRoute: async () => {},
  putMany: async (keys, value) => void (await Promise.all(keys.map((key) => calls.put(key, value)))),
  getMany: unmeasured,
  transact: unmeasured,
  scan: unmeasured,
  watch: unmeasured,
});
