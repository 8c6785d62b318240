/** Bounds the work of one turn of a node's event loop, counted in records that it reads from the engine. */
import type { Engine } from '../../../../src/storage/engine/index.js';
import { Violation } from '../../checkers/raft-checks.js';
import type { SimWorld } from '../../world/world.js';

/** Two pages of 1,024 records, plus overhead. The 1,500 keys of `bulk` are 3,000 records. */
const maxRecordsPerTurn = 2500;

/** Replaces methods of the engine. */
export function limitRecordsPerTurn(world: SimWorld, node: string, engine: Engine): void {
  let lastEvent = 0;
  let recordsInTurn = 0;
  const count = (addedRecords: number): void => {
    recordsInTurn = (lastEvent === world.eventCount ? recordsInTurn : 0) + addedRecords;
    lastEvent = world.eventCount;
    if (recordsInTurn > maxRecordsPerTurn)
      world.fail(new Violation('work', `${node} read ${recordsInTurn} records in one turn`));
  };
  const { getMany, iterate } = engine;
  engine.getMany = (keys, callback) => {
    count(keys.length);
    getMany(keys, callback);
  };
  engine.iterate = (range) => {
    const iterator = iterate(range);
    const next: typeof iterator.next = (maxCount, callback) =>
      iterator.next(maxCount, (error, pairs) => {
        count(pairs.length);
        callback(error, pairs);
      });
    return { ...iterator, next };
  };
}
