/**
 * Reads of a key's versions. All versions lie in one record of up to a megabyte, which is read whole. So a few such reads run at a time,
 * unless memory has the record and it is small.
 */
import { type Clock, RingraftError, usualWorkLimits, type WorkLimits, WorkQueue } from '../../base/index.js';
import type { ReadValue, Store } from '../../kv/index.js';
import type { Bus } from '../../transport/index.js';
import type { Group } from '../groups/group.js';
import type { Groups } from '../groups/groups.js';
import type { PendingOperation } from '../groups/pending.js';
import type { Answers } from './answers.js';
import { largeValueBytes } from './result-outbox.js';
import { errorResult, versionsKeyOf } from './results.js';

/** A whole batch may wait. A client gives an attempt up after 400 ms, so an older read has no caller. */
export const historyLimits: WorkLimits = { ...usualWorkLimits, maxWaiting: 1024, maxWaitMs: 300 };

export type HistoryReadsParts = {
  readonly bus: Pick<Bus, 'maxPayloadBytes'>;
  readonly clock: Clock;
  readonly store: Store;
  readonly answers: Pick<Answers, 'answer'>;
  readonly groups: Pick<Groups, 'schedule'>;
};

export class HistoryReads {
  private readonly queue: WorkQueue;

  constructor(private readonly parts: HistoryReadsParts) {
    this.queue = new WorkQueue(parts.clock, 'reads of history', historyLimits);
  }

  get counters(): Readonly<Record<string, number>> {
    const { waiting, refused } = this.queue.figures;
    return { historyReadsWaiting: waiting, historyReadsRefused: refused };
  }

  /** Calls `done` with what the store has, or answers BUSY instead. */
  read(group: Group, pending: PendingOperation, done: (damage: Error | undefined, value: ReadValue) => void): void {
    const { bus, clock, store, answers, groups } = this.parts;
    const { operation } = pending;
    const refuse = ({ code, message }: RingraftError): void => {
      answers.answer(pending, errorResult(operation.requestId, code, message));
      groups.schedule();
    };
    const lookUp = (onEnd: () => void): void =>
      store.getMany([versionsKeyOf(operation, bus.maxPayloadBytes)], clock.wallMs(), (damage, [value]) => {
        done(damage, value);
        onEnd();
      });
    if ((store.reader.storedBytesNow(operation) ?? Number.POSITIVE_INFINITY) <= largeValueBytes) {
      lookUp(() => {});
      return;
    }
    const { installations } = group;
    this.queue.add({
      deadlineMs: Number.POSITIVE_INFINITY,
      refuse,
      run: (turn) => {
        if (group.isReadable && group.installations === installations) lookUp(turn.end);
        else {
          refuse(new RingraftError('BUSY', 'the replica is being brought up to date'));
          turn.end();
        }
      },
    });
  }
}
