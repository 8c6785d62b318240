/** The shop through its HTTP front, on a real secured cluster and with the login that it has in production. */
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import { createInterface } from 'node:readline';
import { Readable } from 'node:stream';
import { after, beforeEach, test } from 'node:test';
import { startTestCluster } from 'ringraft/testing';
import { createShopServer } from '../src/http.js';
import { buckets, type Cart, type Order, openShop } from '../src/shop.js';
import { shipNext, stockReport } from '../src/warehouse.js';

const cluster = await startTestCluster({ buckets, secure: { applications: { shop: Object.keys(buckets) } } });
const shop = openShop(await cluster.connect({ application: 'shop', timeout: '60s' }));
const server = createShopServer(shop).listen(0, '127.0.0.1');
await once(server, 'listening');
const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;

beforeEach(async () => {
  await cluster.reset();
  for (const sku of ['cup', 'tea']) await shop.stock.put(sku, { available: 5, sold: 0 });
});
after(async () => {
  server.close().closeAllConnections();
  await cluster.stop();
});

async function call<T>(path: string, init: RequestInit) {
  const response = await fetch(url + path, init);
  return { status: response.status, body: (await response.json()) as T };
}

const post = <T>(path: string, body: unknown, headers = {}) =>
  call<T>(path, { method: 'POST', body: JSON.stringify(body), headers });

/** Registers a user, logs in, and fills the cart. */
async function customer(name: string, cart: Cart = {}) {
  const login = { email: `${name}@example.org`, password: 'secret' };
  const { userId } = (await post<{ userId: string }>('/users', login)).body;
  const { token } = (await post<{ token: string }>('/sessions', login)).body;
  const headers = { Authorization: `Bearer ${token}` };
  const get = async <T>(path: string) => (await call<T>(path, { headers })).body;
  const add = (sku: string, quantity: number, key: string = randomUUID()) =>
    post<Cart>('/cart', { sku, quantity }, { ...headers, 'Idempotency-Key': key });
  const order = (key: string = randomUUID()) => post<Order>('/orders', {}, { ...headers, 'Idempotency-Key': key });
  const buy = async (sku: string) => {
    await add(sku, 1);
    return (await order()).body;
  };
  for (const [sku, quantity] of Object.entries(cart)) await add(sku, quantity);
  return { userId, headers, get, add, order, buy };
}

const customers = (count: number, cart: Cart) =>
  Promise.all(Array.from({ length: count }, (_, index) => customer(`user${index}`, cart)));

const article = async (sku: string) => (await shop.stock.get(sku))?.value;

const statuses = (responses: { status: number }[]) => responses.map(({ status }) => status).sort();

test('an e-mail address is registered once, and logs in only with its password', async () => {
  const emails = ['anna@example.org', 'Anna@example.org', 'ANNA@example.org'];
  const registered = await Promise.all(emails.map((email) => post('/users', { email, password: 'secret' })));
  assert.deepEqual(statuses(registered), [200, 409, 409]);
  assert.equal((await post('/sessions', { email: emails[0], password: 'secret' })).status, 200);
  assert.equal((await post('/sessions', { email: emails[0], password: 'wrong' })).status, 401);
  assert.equal((await post('/sessions', { email: 'bert@example.org', password: 'secret' })).status, 401);
  assert.equal((await call('/orders', {})).status, 401);
});

test('writing to a session does not extend it', async () => {
  const onlySession = async () => {
    for await (const entry of shop.sessions.scan({ withExpiry: true })) return entry;
    assert.fail('there is no session');
  };
  const anna = await customer('anna');
  const { expiresAtMs } = await onlySession();
  assert.ok(expiresAtMs);
  assert.deepEqual(await anna.get('/article?sku=tea'), { available: 5 });
  assert.deepEqual(await anna.get('/session'), { userId: anna.userId, lastViewed: 'tea' });
  assert.equal((await onlySession()).expiresAtMs, expiresAtMs);
});

test('a cart counts concurrent additions, a repeated one once, and no invalid one', async () => {
  const anna = await customer('anna');
  await Promise.all(['a', 'a', 'b', 'c'].map((key) => anna.add('tea', 1, key)));
  assert.deepEqual(statuses([await anna.add('tea', -1), await anna.add('gold', 1)]), [400, 404]);
  assert.deepEqual((await anna.add('cup', 2)).body, { tea: 3, cup: 2 });
});

test('a repeated order returns the first one', async () => {
  const anna = await customer('anna', { tea: 2 });
  const first = await anna.order('click-1');
  assert.deepEqual(first.body.items, { tea: 2 });
  assert.deepEqual(await anna.order('click-1'), first);
  assert.deepEqual((await anna.order('click-2')).body, { error: 'the cart is empty' });
  assert.deepEqual(await article('tea'), { available: 3, sold: 2 });
});

test('concurrent orders never oversell', async () => {
  const buyers = await customers(8, { cup: 1, tea: 1 });
  const ordered = await Promise.all(buyers.map((buyer) => buyer.order()));
  assert.deepEqual(statuses(ordered), [200, 200, 200, 200, 200, 409, 409, 409]);
  for (const sku of ['cup', 'tea']) assert.deepEqual(await article(sku), { available: 0, sold: 5 });
  assert.equal(await shop.orders.count(), 5);
});

test('a report leaves out an order that is placed while it is read', async () => {
  // These sort between `cup` and `tea`, which puts the two on different pages.
  await shop.stock.putMany(Array.from({ length: 3000 }, (_, index) => [`mug-${index}`, { available: 1, sold: 0 }]));
  const anna = await customer('anna', { cup: 1, tea: 1 });
  let total = 0;
  for await (const { sku, available } of stockReport(shop)) {
    if (sku === 'cup') assert.equal((await anna.order()).status, 200);
    total += available;
  }
  assert.equal(total, 3010);
});

test('each order takes effect once when the leader is killed', async () => {
  const buyers = await customers(5, { tea: 1 });
  const ordering = buyers.map((buyer) => buyer.order('click-1'));
  await Promise.race(ordering);
  await cluster.killLeader({ bucket: 'stock', key: 'tea' });
  const ordered = await Promise.all(ordering);
  assert.deepEqual(statuses(ordered), [200, 200, 200, 200, 200]);
  assert.deepEqual(await Promise.all(buyers.map((buyer) => buyer.order('click-1'))), ordered);
  assert.deepEqual(await article('tea'), { available: 0, sold: 5 });
  assert.equal(await shop.jobs.count({ prefix: 'todo.' }), 5);
});

test("a user's orders are listed in pages", async () => {
  type Page = { orders: Order[]; next?: string };
  const anna = await customer('anna');
  const ids = [(await anna.buy('tea')).id, (await anna.buy('cup')).id, (await anna.buy('tea')).id];
  await (await customer('bert')).buy('tea');
  const first = await anna.get<Page>('/orders?limit=2');
  const second = await anna.get<Page>(`/orders?limit=2&after=${first.next}`);
  const pages = [first, second].map((page) => page.orders.map(({ id }) => id));
  assert.deepEqual(pages, [ids.slice(0, 2), ids.slice(2)]);
  assert.equal(second.next, undefined);
});

test('concurrent workers share the jobs', async () => {
  const ids = await Promise.all((await customers(4, {})).map(async (buyer) => (await buyer.buy('tea')).id));
  const shipped: string[] = [];
  const work = async (worker: string) => {
    while (await shipNext(shop, worker, async ({ id }) => void shipped.push(id)));
  };
  await Promise.all([work('w1'), work('w2')]);
  assert.deepEqual(shipped.sort(), ids.sort());
  assert.equal(await shop.jobs.count({ prefix: 'todo.' }), 0);
  assert.equal(await shop.orders.count({ filter: '*.*.shipped' }), 4);
});

test("the live list follows a user's open orders", async () => {
  const [anna, bert] = await Promise.all([customer('anna'), customer('bert')]);
  const first = await anna.buy('tea');
  await bert.buy('tea');
  const { body } = await fetch(`${url}/orders/open`, { headers: anna.headers });
  assert.ok(body);
  const events = Readable.fromWeb(body);
  const lines = createInterface(events)[Symbol.asyncIterator]();
  const nextList = async (): Promise<unknown> => {
    const { value } = await lines.next();
    assert.ok(value !== undefined, 'the stream has ended');
    return value === '' ? nextList() : JSON.parse(value.replace('data: ', ''));
  };
  assert.deepEqual(await nextList(), [first]);
  const second = await anna.buy('cup');
  assert.deepEqual(await nextList(), [first, second]);
  await shipNext(shop, 'w1', async () => {});
  assert.deepEqual(await nextList(), [second]);
  events.destroy();
});
