/** Carts and orders. A caller that retries with the same `requestId` gets the first result, and changes nothing. */
import { randomBytes } from 'node:crypto';
import { type Cart, type Order, Refusal, type Shop } from './shop.js';

export async function addToCart(shop: Shop, userId: string, sku: string, quantity: number, requestId: string) {
  if (!(await shop.stock.exists(sku))) throw new Refusal(404, `there is no article ${sku}`);
  const add = (cart: Cart) => ({ ...cart, [sku]: (cart[sku] ?? 0) + quantity });
  const { value } = await shop.carts.update(userId, add, { initial: {}, requestId: `add.${requestId}` });
  return value;
}

/** Begins with the time, so that orders and jobs are listed by age. */
const newOrderId = () => `${Date.now()}-${randomBytes(6).toString('hex')}`;

/** Takes the cart's items from the stock, stores the order, queues its job and empties the cart, all or nothing. */
export function placeOrder({ store, carts, stock, orders, jobs }: Shop, userId: string, requestId: string) {
  return store.transact(
    async (t): Promise<Order> => {
      const items = await t.get(carts, userId);
      if (items === undefined) throw new Refusal(409, 'the cart is empty');
      for (const [sku, quantity] of Object.entries(items)) {
        const article = await t.get(stock, sku);
        if (article === undefined || article.available < quantity) throw new Refusal(409, `${sku} is sold out`);
        t.put(stock, sku, { available: article.available - quantity, sold: article.sold + quantity });
      }
      const order = { id: newOrderId(), userId, items };
      t.put(orders, `${userId}.${order.id}.open`, order);
      t.put(jobs, `todo.${order.id}`, order);
      t.delete(carts, userId);
      return order;
    },
    { requestId: `order.${userId}.${requestId}` },
  );
}

/** One page of a user's orders, oldest first. Pass `next` as `afterId` to get the following page. */
export async function listOrders({ orders }: Shop, userId: string, limit: number, afterId?: string) {
  const page: (Order & { isShipped: boolean })[] = [];
  // `shipped` sorts after `open`, so an order that is shipped between two pages is not listed twice.
  const after = afterId === undefined ? undefined : `${userId}.${afterId}.shipped`;
  for await (const { key, value } of orders.scan({ prefix: `${userId}.`, after, limit })) {
    page.push({ ...value, isShipped: key.endsWith('.shipped') });
  }
  return { orders: page, next: page[limit - 1]?.id };
}

/** Yields the list of a user's open orders, and again after each change, until `signal` is aborted. */
export async function* watchOpenOrders({ orders }: Shop, userId: string, signal: AbortSignal) {
  const open = new Map<string, Order>();
  let isComplete = false;
  for await (const event of orders.watch({ filter: `${userId}.*.open`, signal })) {
    if (event.type === 'put') open.set(event.key, event.value);
    else if (event.type === 'caughtUp') isComplete = true;
    else if (event.type === 'reset') {
      open.clear();
      isComplete = false;
    } else open.delete(event.key);
    if (isComplete) yield [...open.values()];
  }
}
