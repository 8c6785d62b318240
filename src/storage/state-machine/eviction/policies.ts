/** The policies by their names. */
import type { EvictionPolicy } from '../../../protocol/wire/index.js';
import { Lfu } from './lfu.js';
import { Lru } from './lru.js';
import type { Policy } from './policy.js';
import { S3Fifo } from './s3-fifo.js';
import { TinyLfu } from './tiny-lfu.js';

const makers: Readonly<Record<EvictionPolicy, () => Policy>> = {
  lru: () => new Lru(true),
  fifo: () => new Lru(false),
  lfu: () => new Lfu(),
  s3fifo: () => new S3Fifo(),
  tinylfu: () => new TinyLfu(),
};

export const newPolicy = (name: EvictionPolicy): Policy => makers[name]();

/** Of the heap, for an item with its place in a map and what a policy remembers of one that went; a generous guess. */
export const itemOverheadBytes = 256;
