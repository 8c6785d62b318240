/** Bounds the work of one turn of a node's event loop, counted in records that it reads from the engine. */
import type { Engine } from '../../../src/storage/engine/index.js';
import { Violation } from '../checks.js';
import type { World } from '../world.js';

/** Two pages of 1,024 records, plus overhead. The 1,500 keys of `bulk` are 3,000 records. */
export const maxRecordsPerTurn = 2500;

/** Replaces methods of the engine. */
export function boundWork(world: World, node: string, engine: Engine): void {
  let event = 0;
  let records = 0;
  const count = (more: number): void => {
    records = (event === world.events ? records : 0) + more;
    event = world.events;
    if (records > maxRecordsPerTurn) world.fail(new Violation('work', `${node} read ${records} records in one turn`));
  };
  const { getMany, iterate } = engine;
  engine.getMany = (keys, callback) => {
    count(keys.length);
    getMany(keys, callback);
  };
  engine.iterate = (range) => {
    const iterator = iterate(range);
    const next: typeof iterator.next = (most, callback) =>
      iterator.next(most, (error, pairs) => {
        count(pairs.length);
        callback(error, pairs);
      });
    return { ...iterator, next };
  };
}
