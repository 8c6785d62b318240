/** The job queue and the stock report. */
import { randomUUID } from 'node:crypto';
import { ConflictError } from 'ringraft';
import type { Order, Shop } from './shop.js';

/**
 * Ships the oldest order that no worker has claimed, and returns whether there was one. If `ship` fails or the worker
 * dies, the claim expires and the job runs again. So `ship` must tolerate being called twice for one order.
 */
export async function shipNext(shop: Shop, worker: string, ship: (order: Order) => Promise<void>): Promise<boolean> {
  const { store, jobs, claims, orders } = shop;
  for await (const { key, value: order } of jobs.scan({ prefix: 'todo.' })) {
    try {
      await claims.create(`claim.${order.id}`, worker, { ttl: '1m', requestId: randomUUID() });
    } catch (error) {
      if (error instanceof ConflictError) continue;
      throw error;
    }
    // A scan that is older than a claim's TTL may list a job that is done.
    if (!(await jobs.exists(key))) continue;
    await ship(order);
    await store.transact(
      async (t) => {
        t.delete(jobs, key);
        t.delete(orders, `${order.userId}.${order.id}.open`);
        t.put(orders, `${order.userId}.${order.id}.shipped`, order);
      },
      { requestId: randomUUID() },
    );
    return true;
  }
  return false;
}

/** The whole stock at one moment, however many pages it has: each order is counted with all its items or with none. */
export async function* stockReport({ stock }: Shop) {
  for await (const { key, value } of stock.scan({ snapshot: true })) yield { sku: key, ...value };
}
