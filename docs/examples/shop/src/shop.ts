/** The shop's data: its buckets, their keys and the types of their values. */
import { json, type Store, text } from 'ringraft';

export type User = { email: string; salt: string; passwordHash: string };
export type Session = { userId: string; lastViewed?: string };
export type Article = { available: number; sold: number };
/** Quantities by SKU. */
export type Cart = Record<string, number>;
export type Order = { id: string; userId: string; items: Cart };

/** The settings of each bucket, for `setup` and for the tests. */
export const buckets = {
  users: { indexes: [{ name: 'email', on: '$.email', unique: true }] },
  sessions: { ttl: '12h' },
  // An ordered bucket is in one shard, so an order locks all its articles in one step.
  stock: { kind: 'ordered' },
  carts: {},
  orders: {},
  jobs: {},
} as const;

export function openShop(store: Store) {
  return {
    store,
    /** By user id. */
    users: store.bucket('users', { codec: json<User>() }),
    /** By the hash of the session's token. */
    sessions: store.bucket('sessions', { codec: json<Session>() }),
    /** By SKU. */
    stock: store.bucket('stock', { codec: json<Article>() }),
    /** By user id. */
    carts: store.bucket('carts', { codec: json<Cart>() }),
    /** `USER.ORDER.open` or `USER.ORDER.shipped`. Dots separate the tokens that a filter's wildcards match. */
    orders: store.bucket('orders', { codec: json<Order>() }),
    /** `todo.ORDER` */
    jobs: store.bucket('jobs', { codec: json<Order>() }),
    /** `claim.ORDER`, with the name of the worker. */
    claims: store.bucket('jobs', { codec: text }),
  };
}

export type Shop = ReturnType<typeof openShop>;

/** A request that the shop refuses, with its HTTP status. */
export class Refusal extends Error {
  readonly status: number;

  constructor(status: number, message: string) {
    super(message);
    this.status = status;
  }
}
