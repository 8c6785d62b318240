/** Finds what calls have left behind after their end. Each function describes one leftover, or returns undefined. */
import { getEventListeners } from 'node:events';
import type { CallScheduler } from '../../../src/client/core/calls/scheduler.js';
import type { Store } from '../../../src/client/sdk/store.js';
import type { Context } from './context.js';
import { releasedPrefix } from './store-program.js';

export function leftInClient({ lastingSignal }: Context, store: Store): string | undefined {
  const { counts } = Reflect.get(Reflect.get(store, 'parts').keys, 'calls') as CallScheduler;
  if (Object.values(counts).some((count) => count !== 0)) return `the scheduler has ${JSON.stringify(counts)}`;
  return getEventListeners(lastingSignal, 'abort').length > 0 ? 'a signal still has a listener' : undefined;
}

/** If the message that ends a watch or a snapshot is lost, the node keeps it for up to a minute. */
export function leftByReaders({ site }: Context): string | undefined {
  for (const { id, store, services } of site.cluster.members) {
    const waiting = services?.running?.watches.waiting ?? 0;
    if (waiting > 0) return `${id} holds ${waiting} watch requests`;
    // biome-ignore lint/complexity/useLiteralKeys: the member is private
    if (store !== undefined && store.views['views'].size > 0) return `${id} holds a snapshot`;
  }
  return undefined;
}

export function leftByTransactions({ site }: Context): string | undefined {
  for (const { id, host, store } of site.cluster.members) {
    for (const { shardId } of host?.replicas() ?? [])
      if (store?.transactionsIn(shardId).isEmpty === false) return `${id} has locks or decisions in shard ${shardId}`;
  }
  return undefined;
}

export function leftByLocks({ ledger }: Context): string | undefined {
  const key = ledger.truthOf('sharded').liveKeys.find((one) => one.startsWith(releasedPrefix));
  return key && `the key ${key} of a lock or lease exists`;
}
