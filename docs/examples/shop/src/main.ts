/** The program: `main.js COMMAND CONFIG`, where CONFIG is a login that `kvctl init --secure` wrote. */
import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import { hostname } from 'node:os';
import { setTimeout } from 'node:timers/promises';
import { connect } from 'ringraft';
import { createShopServer } from './http.js';
import { buckets, type Order, openShop, type Shop } from './shop.js';
import { shipNext, stockReport } from './warehouse.js';

const commands: Record<string, (shop: Shop) => Promise<void>> = {
  /** Creates the buckets and the index that are missing. It needs the administrator's login. */
  async setup({ store }) {
    for (const [name, settings] of Object.entries(buckets)) await store.ensureBucket(name, settings);
  },

  async serve(shop) {
    const server = createShopServer(shop).listen(Number(process.env.PORT ?? 8080), '127.0.0.1');
    await once(server, 'listening');
    console.log(`http://127.0.0.1:${(server.address() as AddressInfo).port}`);
    await once(server, 'close');
  },

  async work(shop) {
    const ship = async (order: Order) => console.log(`shipping ${order.id}`);
    for (;;) {
      const hasShipped = await shipNext(shop, `${hostname()}/${process.pid}`, ship).catch(console.error);
      if (!hasShipped) await setTimeout(1000);
    }
  },

  async report(shop) {
    for await (const { sku, available, sold } of stockReport(shop)) {
      console.log(`${sku}: ${available} available, ${sold} sold`);
    }
  },
};

const [name = '', config] = process.argv.slice(2);
const command = commands[name];
if (command === undefined || config === undefined) {
  console.error(`usage: ${Object.keys(commands).join('|')} CONFIG`);
  process.exit(2);
}
await using store = await connect({ config });
await command(openShop(store));
