/** The data set of `kvctl demo`: deterministic synthetic shop orders, so that the demo needs no data file. */
import { type Random, randomBetween, seededRandom } from '../../../base/index.js';
import type { DataRecord, DataSet } from './data-set.js';

const cities = ['amsterdam', 'bogota', 'kyoto', 'lisbon', 'nairobi', 'oslo', 'perth', 'toronto'] as const;
const states = ['paid', 'packed', 'shipped', 'delivered', 'delivered', 'delivered', 'returned'] as const;

/** Each article with its price in cents. */
const articles = [
  ['bicycle bell', 1290],
  ['board game', 3490],
  ['coffee, 500 g', 1150],
  ['desk lamp', 4900],
  ['garden gloves', 890],
  ['notebook', 450],
  ['rain jacket', 8900],
  ['teapot', 2750],
  ['umbrella', 1990],
  ['wool socks', 1200],
] as const;

const firstDayMs = Date.UTC(2026, 0, 1);
const yearMs = 365 * 86_400_000;

const pickRandom = <T>(random: Random, list: readonly T[]): T => list[randomBetween(random, 0, list.length - 1)] as T;

function randomOrder(random: Random, orderNumber: number, placedMs: number): DataRecord {
  const items = Array.from({ length: randomBetween(random, 1, 3) }, () => {
    const [article, cents] = pickRandom(random, articles);
    return { article, count: randomBetween(random, 1, 4), cents };
  });
  const order = {
    customer: randomBetween(random, 10_000, 39_999),
    placed: new Date(placedMs).toISOString(),
    state: pickRandom(random, states),
    items,
    cents: items.reduce((sum, { count, cents }) => sum + count * cents, 0),
  };
  return { key: `${pickRandom(random, cities)}/${String(orderNumber).padStart(6, '0')}`, value: JSON.stringify(order) };
}

/** Generates orders that are spread over one year and numbered in chronological order. */
export function makeOrders(count: number): DataSet {
  const random = seededRandom(1);
  const records = Array.from({ length: count }, (_, index) =>
    randomOrder(random, index + 1, firstDayMs + Math.floor((index * yearMs) / count)),
  );
  return { bucket: 'orders', pluralNoun: 'orders', title: 'a year of sample orders', records, sampleKeys: [] };
}
