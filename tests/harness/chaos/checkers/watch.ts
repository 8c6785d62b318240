/**
 * The checker of watchers, each of which applies its events to a local copy:
 * 1. The events of a key arrive in revision order, until a reset sends everything again.
 * 2. Every event corresponds to a write, at the revision that the writer received.
 * 3. A watcher that is told it has caught up has a snapshot of each shard: it lacks no known change up to the newest
 *    revision that it received from that shard. If it requested committed data, it has every write that was
 *    acknowledged before the request.
 * 4. At the end, its copy equals a scan.
 * 5. In a bucket with a TTL, no key expires early, and the last scan finds no overdue key. Clock jumps excuse both.
 *
 * A change is *known* if its write was acknowledged or any watcher received it. A write with an unknown outcome may
 * have taken effect, or may do so later.
 */
import { pluralize } from '../../../../src/base/text/index.js';
import {
  describeOperation,
  type HistoryViolation,
  inCallOrder,
  isAcknowledged,
  keyName,
  type RecordedOperation,
  revisionOf,
} from '../../../../src/tools/checker/index.js';
import type { ReceivedWatchEvent } from '../operation-kinds.js';

/** The name of a pseudo-watcher that holds the result of the final scan. */
export const scanName = 'scan';

/** A watcher's local copy, built from its events. */
export class WatcherState {
  /** The last event of each key, including removed keys. */
  readonly lastEventByKey = new Map<string, ReceivedWatchEvent>();
  private selection: Pick<ReceivedWatchEvent['call'], 'prefix' | 'isExact'> = {};

  apply(watchEvent: ReceivedWatchEvent): void {
    const { call, key } = watchEvent;
    if (call.what === 'begin') this.selection = call;
    if (call.what === 'begin' || call.what === 'reset') this.lastEventByKey.clear();
    else if (isEvent(watchEvent)) this.lastEventByKey.set(key, watchEvent);
  }

  watchesKey(key: string): boolean {
    const { prefix = '', isExact } = this.selection;
    return isExact === true ? key === prefix : key.startsWith(prefix);
  }

  /** Returns undefined if the key does not exist. */
  revisionOf(key: string): number | undefined {
    const event = this.lastEventByKey.get(key);
    return event?.call.what === 'put' ? revisionOf(event) : undefined;
  }

  /** The watched keys that differ from `fullCopy`, a copy of the entire bucket. */
  keysDifferingFrom(fullCopy: WatcherState): readonly string[] {
    const keys = new Set([...this.lastEventByKey.keys(), ...fullCopy.lastEventByKey.keys()]);
    return [...keys].filter((key) => this.watchesKey(key) && this.revisionOf(key) !== fullCopy.revisionOf(key));
  }
}

const isEvent = ({ call: { what } }: ReceivedWatchEvent): boolean =>
  what === 'put' || what === 'del' || what === 'expire';
const isPut = ({ call }: RecordedOperation): boolean =>
  call.op === 'put' || (call.op === 'hear' && call.what === 'put');
const mayHaveHappened = ({ outcome }: RecordedOperation): boolean =>
  outcome.kind === 'unknown' || (outcome.kind === 'ok' && outcome.found !== false);

/** The inputs that determine when keys expire in a bucket with a TTL. */
export type ExpirySettings = {
  readonly bucketTtlMs: number;
  readonly clockJumps: readonly { readonly fromMs: number; readonly toMs: number }[];
};

/** Nodes measure a TTL by the wall clock and by timestamps in the log, while the run uses a monotonic clock. */
const clockToleranceMs = 250;

const ttlOf = ({ call }: RecordedOperation): number | undefined => (call.op === 'put' ? call.ttlMs : undefined);

/** An index of the known changes. */
class KnownChanges {
  private readonly writesByKey = new Map<string, RecordedOperation[]>();
  private readonly putByValue = new Map<string, RecordedOperation>();
  /** The changes of each shard, in revision order. */
  readonly changesByShard = new Map<number, RecordedOperation[]>();
  /** The writes in order of acknowledgement. */
  readonly acknowledged: readonly RecordedOperation[];

  constructor(
    writes: readonly RecordedOperation[],
    watchEvents: readonly ReceivedWatchEvent[],
    private readonly expiry: ExpirySettings | undefined,
  ) {
    for (const write of writes) {
      const keyWrites = this.writesByKey.get(write.key) ?? [];
      this.writesByKey.set(write.key, keyWrites);
      keyWrites.push(write);
      if (write.call.op === 'put') this.putByValue.set(write.call.value, write);
    }
    const effectiveWrites = writes.filter((write) => isAcknowledged(write) && mayHaveHappened(write));
    this.acknowledged = effectiveWrites.toSorted((a, b) => a.endMs - b.endMs);
    const seenIds = new Set<string>();
    for (const change of [...effectiveWrites, ...watchEvents.filter(isEvent)]) {
      const name = `${change.shard} ${revisionOf(change)}`;
      if (seenIds.has(name)) continue;
      seenIds.add(name);
      const shardChanges = this.changesByShard.get(change.shard) ?? [];
      this.changesByShard.set(change.shard, shardChanges);
      shardChanges.push(change);
    }
    for (const shardChanges of this.changesByShard.values()) shardChanges.sort((a, b) => revisionOf(a) - revisionOf(b));
  }

  writesOf(key: string): readonly RecordedOperation[] {
    return this.writesByKey.get(key) ?? [];
  }

  /** Whether the key may be gone at `atMs` because of this write. */
  private mayRemove(write: RecordedOperation, atMs: number): boolean {
    const { expiry } = this;
    if (write.call.op !== 'put') return write.call.op === 'delete';
    if (expiry === undefined) return ttlOf(write) !== undefined;
    if (atMs + clockToleranceMs >= write.startMs + (ttlOf(write) ?? expiry.bucketTtlMs)) return true;
    return expiry.clockJumps.some(({ fromMs, toMs }) => fromMs <= atMs && write.startMs <= toMs + clockToleranceMs);
  }

  /** Whether a scan found a value whose TTL had run out. After a clock jump, a shard's time may lag for the rest of the run. */
  isOverdue({ call, startMs }: ReceivedWatchEvent): boolean {
    const { expiry } = this;
    const put = this.putByValue.get(call.value ?? '');
    if (expiry === undefined || expiry.clockJumps.length > 0 || put?.outcome.kind !== 'ok') return false;
    return startMs > put.endMs + (ttlOf(put) ?? expiry.bucketTtlMs) + clockToleranceMs;
  }

  /** Returns undefined if a write explains the event. Otherwise it describes what is wrong with the event. */
  validateOrigin({ key, call, outcome, endMs }: ReceivedWatchEvent): string | undefined {
    const revision = 'revision' in outcome ? outcome.revision : 0;
    const startedWrites = this.writesOf(key).filter(({ startMs }) => startMs <= endMs);
    const matchesRevision = (write: RecordedOperation): boolean =>
      mayHaveHappened(write) && (write.outcome.kind === 'unknown' || revisionOf(write) === revision);
    if (call.what === 'put') {
      const write = startedWrites.find(
        (candidate) => candidate.call.op === 'put' && candidate.call.value === call.value,
      );
      if (write === undefined) return 'which nobody wrote there';
      if (write.outcome.kind === 'failed') return 'whose write certainly did not happen';
      return matchesRevision(write) ? undefined : `which was written at revision ${revisionOf(write)}`;
    }
    if (call.what === 'del') {
      const hasDelete = startedWrites.some((write) => write.call.op === 'delete' && matchesRevision(write));
      return hasDelete ? undefined : 'which nobody did';
    }
    const isDue = (write: RecordedOperation): boolean =>
      isPut(write) && mayHaveHappened(write) && this.mayRemove(write, endMs);
    if (this.expiry === undefined) return startedWrites.some(isDue) ? undefined : 'where nothing had a time to live';
    // The value that expired is that of the last acknowledged write before the event, or of a write with an unknown outcome.
    // Until its removal takes a revision, an expired value is reported under the revision of its put.
    const earlierWrites = startedWrites.filter(
      (write) => isAcknowledged(write) && mayHaveHappened(write) && revisionOf(write) <= revision,
    );
    const lastWrite = earlierWrites.toSorted((a, b) => revisionOf(a) - revisionOf(b)).slice(-1);
    const unknownWrites = startedWrites.filter((write) => write.outcome.kind === 'unknown');
    return [...lastWrite, ...unknownWrites].some(isDue) ? undefined : 'where no time to live had run out';
  }

  /** Whether the put may have been deleted or have expired by `atMs`, so that a snapshot need not include it. */
  mayBeGone(put: RecordedOperation, atMs: number): boolean {
    const originalPut = put.call.op === 'hear' ? this.putByValue.get(put.call.value ?? '') : put;
    if (originalPut !== undefined && this.mayRemove(originalPut, atMs)) return true;
    return this.writesOf(put.key).some((write) => {
      const isLater = write.outcome.kind === 'unknown' || revisionOf(write) > revisionOf(put);
      return (
        write !== originalPut &&
        this.mayRemove(write, atMs) &&
        mayHaveHappened(write) &&
        isLater &&
        write.startMs <= atMs
      );
    });
  }
}

class WatcherChecker {
  readonly localCopy = new WatcherState();
  private readonly violations: HistoryViolation[] = [];
  /** The newest revision received from each shard. */
  private newestRevisions = new Map<number, number>();
  /** How many of each shard's known changes, and how many of the acknowledged writes, have been checked. */
  private checkedCounts = new Map<number, number>();
  private checkedAcknowledgedCount = 0;

  constructor(
    private readonly knownChanges: KnownChanges,
    private readonly name: string,
  ) {}

  check(watchEvents: readonly ReceivedWatchEvent[], scannedCopy: WatcherState): readonly HistoryViolation[] {
    for (const watchEvent of watchEvents) {
      if (isEvent(watchEvent)) this.checkEvent(watchEvent);
      this.localCopy.apply(watchEvent);
      const { what } = watchEvent.call;
      if (what === 'begin' || what === 'reset') this.reset();
      else if (what === 'caughtUp') this.checkCaughtUp(watchEvent);
      else if (what === 'last') this.checkFinalCopy(watchEvent, scannedCopy);
    }
    return this.violations;
  }

  private reset(): void {
    this.newestRevisions = new Map();
    this.checkedCounts = new Map();
    this.checkedAcknowledgedCount = 0;
  }

  private report(
    key: string,
    description: string,
    operations: readonly (RecordedOperation | undefined)[],
    culprit: RecordedOperation,
  ): void {
    const evidence = inCallOrder([...operations, culprit].filter((operation) => operation !== undefined));
    this.violations.push({ workload: 'watch', key, description, operations: evidence, culprit });
  }

  private checkEvent(event: ReceivedWatchEvent): void {
    const { key, shard } = event;
    const revision = revisionOf(event);
    // A scan is not one snapshot: each page is read at its own time.
    if (this.name !== scanName)
      this.newestRevisions.set(shard, Math.max(revision, this.newestRevisions.get(shard) ?? 0));
    const eventText = `${this.name} ${describeOperation(event)} of ${keyName(key)}`;
    if (!this.localCopy.watchesKey(key)) this.report(key, `${eventText}, which it does not watch.`, [], event);
    const previousEvent = this.localCopy.lastEventByKey.get(key);
    if (previousEvent !== undefined && revisionOf(previousEvent) > revision) {
      this.report(
        key,
        `${eventText} after it had heard of revision ${revisionOf(previousEvent)}.`,
        [previousEvent],
        event,
      );
    }
    if (this.name === scanName && this.knownChanges.isOverdue(event)) {
      this.report(key, `${eventText} after its time to live.`, this.knownChanges.writesOf(key), event);
    }
    const problem = this.knownChanges.validateOrigin(event);
    if (problem !== undefined) this.report(key, `${eventText}, ${problem}.`, this.knownChanges.writesOf(key), event);
  }

  private checkCaughtUp(marker: ReceivedWatchEvent): void {
    for (const [shard, newestRevision] of this.newestRevisions) {
      const changes = this.knownChanges.changesByShard.get(shard) ?? [];
      let index = this.checkedCounts.get(shard) ?? 0;
      for (; index < changes.length && revisionOf(changes[index] as RecordedOperation) <= newestRevision; index++) {
        this.checkHasChange(changes[index] as RecordedOperation, marker);
      }
      this.checkedCounts.set(shard, index);
    }
    if (marker.call.isFresh !== true) return;
    const { acknowledged } = this.knownChanges;
    for (; this.checkedAcknowledgedCount < acknowledged.length; this.checkedAcknowledgedCount++) {
      const write = acknowledged[this.checkedAcknowledgedCount] as RecordedOperation;
      if (write.endMs >= marker.startMs) break;
      this.checkHasChange(write, marker);
    }
  }

  private checkHasChange(change: RecordedOperation, marker: ReceivedWatchEvent): void {
    const { key } = change;
    if (!this.localCopy.watchesKey(key)) return;
    const storedEvent = this.localCopy.lastEventByKey.get(key);
    if (storedEvent !== undefined && revisionOf(storedEvent) >= revisionOf(change)) return;
    const hasOlderValue = storedEvent !== undefined && isPut(storedEvent);
    if (!hasOlderValue && (!isPut(change) || this.knownChanges.mayBeGone(change, marker.endMs))) return;
    const stateText = hasOlderValue ? `still has revision ${revisionOf(storedEvent)}` : 'has nothing there';
    const description = `${this.name} was told that it has caught up, and ${stateText} of ${keyName(key)}: it misses ${describeOperation(change)}.`;
    this.report(key, description, [storedEvent, change], marker);
  }

  private checkFinalCopy(marker: ReceivedWatchEvent, scannedCopy: WatcherState): void {
    const [key, ...otherKeys] = this.localCopy.keysDifferingFrom(scannedCopy);
    if (key === undefined) return;
    const formatRevision = (revision: number | undefined): string =>
      revision === undefined ? 'nothing' : `revision ${revision}`;
    const moreText = otherKeys.length === 0 ? '' : ` (and ${pluralize(otherKeys.length, 'key')} more)`;
    const copyText = `${this.name} holds ${formatRevision(this.localCopy.revisionOf(key))} of ${keyName(key)}`;
    const description = `Long after the last write ${copyText}, a scan finds ${formatRevision(scannedCopy.revisionOf(key))}${moreText}.`;
    const lastEvents = [this.localCopy.lastEventByKey.get(key), scannedCopy.lastEventByKey.get(key)];
    this.report(key, description, [...this.knownChanges.writesOf(key).slice(-10), ...lastEvents], marker);
  }
}

/**
 * Checks all writes to the watched bucket against all events of its watchers. Each watcher's events must be in the
 * order received.
 */
export function checkWatches(
  writes: readonly RecordedOperation[],
  watchEvents: readonly ReceivedWatchEvent[],
  expiry?: ExpirySettings,
): HistoryViolation[] {
  const knownChanges = new KnownChanges(writes, watchEvents, expiry);
  const scannedCopy = new WatcherState();
  for (const watchEvent of watchEvents) if (watchEvent.client === scanName) scannedCopy.apply(watchEvent);
  const names = new Set(watchEvents.map(({ client }) => client));
  return [...names].flatMap((name) => {
    const watcherEvents = watchEvents.filter(({ client }) => client === name);
    return new WatcherChecker(knownChanges, name).check(watcherEvents, scannedCopy);
  });
}
