/** Finds what calls have left behind after their end. Each function describes one leftover, or returns undefined. */

import assert from 'node:assert/strict';
import { getEventListeners } from 'node:events';
import { Client } from '../../../src/client/core/index.js';
import type { CallScheduler } from '../../../src/client/core/scheduler/scheduler.js';
import type { Store } from '../../../src/client/sdk/store.js';
import type { CallsContext } from './context.js';
import { releasedPrefix } from './store-program.js';

export function findClientLeak({ neverAbortedSignal }: CallsContext, store: Store): string | undefined {
  const { keyClient } = store['deps'];
  assert(keyClient instanceof Client);
  const { counts } = keyClient['scheduler'] as CallScheduler;
  if (Object.values(counts).some((count) => count !== 0)) return `the scheduler has ${JSON.stringify(counts)}`;
  return getEventListeners(neverAbortedSignal, 'abort').length > 0 ? 'a signal still has a listener' : undefined;
}

/** If the message that ends a watch or a snapshot is lost, the node keeps it for up to a minute. */
export function findReaderLeak({ site }: CallsContext): string | undefined {
  for (const { id, store, services } of site.cluster.members) {
    const waitingCount = services?.running?.watches.waitingCount ?? 0;
    if (waitingCount > 0) return `${id} holds ${waitingCount} watch requests`;
    if (store !== undefined && store.bucketViews['views'].size > 0) return `${id} holds a snapshot`;
  }
  return undefined;
}

export function findTransactionLeak({ site }: CallsContext): string | undefined {
  for (const { id, host, store } of site.cluster.members) {
    for (const { shardId } of host?.replicas() ?? [])
      if (store?.transactionsIn(shardId).isEmpty === false) return `${id} has locks or decisions in shard ${shardId}`;
  }
  return undefined;
}

export function findLockLeak({ ledger }: CallsContext): string | undefined {
  const key = ledger.oracleOf('sharded').liveKeys.find((liveKey) => liveKey.startsWith(releasedPrefix));
  return key && `the key ${key} of a lock or lease exists`;
}
