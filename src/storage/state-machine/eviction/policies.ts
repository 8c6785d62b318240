/** Creates eviction policies by name. */
import type { EvictionPolicy } from '../../../protocol/wire/index.js';
import { Lfu } from './lfu.js';
import { Lru } from './lru.js';
import type { EvictionStrategy } from './policy.js';
import { S3Fifo } from './s3-fifo.js';
import { TinyLfu } from './tiny-lfu.js';

const policyFactories: Readonly<Record<EvictionPolicy, () => EvictionStrategy>> = {
  lru: () => new Lru(true),
  fifo: () => new Lru(false),
  lfu: () => new Lfu(),
  s3fifo: () => new S3Fifo(),
  tinylfu: () => new TinyLfu(),
};

export const newPolicy = (name: EvictionPolicy): EvictionStrategy => policyFactories[name]();

/** A generous estimate of the heap per item, including its map entry and what a policy remembers of an evicted item. */
export const itemOverheadBytes = 256;
