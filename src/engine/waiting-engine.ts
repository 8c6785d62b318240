/**
 * An engine that does not meet the end of its disk: a batch waits until there is room for it. Reads never wait.
 *
 * Where it meets the end all the same, since somebody else was faster, its log may end in half a record, and what is written behind that
 * would be lost at the next start. So nothing is written to it any more until it is opened anew; reads go on.
 *
 * Invariants: 1. Batches reach the engine one after another, in the order of their `write`: none is behind one that failed. 2. One that
 * waits has not failed: nobody hears of it until it is written, or the engine is let go.
 */
import { type Clock, RingraftError } from '../base/index.js';
import type { Deletions } from './deletions.js';
import type { Engine, EngineBatch, ValuesApart } from './engine.js';
import { isWantOfRoom } from './engine-errors.js';

type Callback = (error: Error | undefined) => void;
type Waiting = { readonly write: (callback: Callback) => void; readonly callback: Callback };

export class WaitingEngine implements Engine {
  readonly name: string;
  readonly deletions?: Deletions;
  readonly apart?: ValuesApart;
  /** It has met the end of the disk: to be opened anew once there is room. */
  isBroken = false;
  /** Nothing waits any more: what finds no room fails with DISK_FULL. */
  isLetGo = false;
  private readonly waiting: Waiting[] = [];
  private isWriting = false;

  constructor(
    private readonly engine: Engine,
    private readonly clock: Pick<Clock, 'defer'>,
    private readonly hasRoom: () => boolean,
  ) {
    this.name = engine.name;
    if (engine.deletions !== undefined) this.deletions = engine.deletions;
    if (engine.apart !== undefined) this.apart = engine.apart;
  }

  private get mayWrite(): boolean {
    return !this.isWriting && !this.isBroken && this.hasRoom();
  }

  batch(): EngineBatch {
    const batch = this.engine.batch();
    const write = batch.write.bind(batch);
    batch.write = (sync, callback) => {
      this.waiting.push({ write: (done) => write(sync, done), callback });
      this.goOn();
    };
    return batch;
  }

  /** There may be room now. */
  goOn(): void {
    if (this.mayWrite) {
      const next = this.waiting.shift();
      if (next !== undefined) this.begin(next);
    } else if (this.isLetGo && !this.isWriting) this.giveUp();
  }

  private begin(one: Waiting): void {
    this.isWriting = true;
    one.write((error) => {
      this.isWriting = false;
      if (error !== undefined && isWantOfRoom(error)) {
        this.isBroken = true;
        this.waiting.unshift(one);
      } else one.callback(error);
      this.goOn();
    });
  }

  /** The node stops, or begins anew. */
  letGo(): void {
    this.isLetGo = true;
    this.goOn();
  }

  private giveUp(): void {
    const waiting = this.waiting.splice(0);
    if (waiting.length === 0) return;
    // On a later turn, as every callback of an engine.
    this.clock.defer(() => {
      for (const { callback } of waiting)
        callback(new RingraftError('DISK_FULL', 'the disk has no room for the state'));
    });
  }

  open(): Promise<void> {
    return this.engine.open();
  }

  close(): Promise<void> {
    return this.engine.close();
  }

  getMany: Engine['getMany'] = (keys, callback) => this.engine.getMany(keys, callback);
  iterate: Engine['iterate'] = (range) => this.engine.iterate(range);
  tables: Engine['tables'] = () => this.engine.tables();
  compactRange: Engine['compactRange'] = (gte, lt) => this.engine.compactRange(gte, lt);
  approximateBytes: Engine['approximateBytes'] = (gte, lt) => this.engine.approximateBytes(gte, lt);
}
