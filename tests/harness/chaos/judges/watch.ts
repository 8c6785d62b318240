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
import {
  inOrder,
  isAcknowledged,
  type Operation,
  type ReceivedWatchEvent,
  revisionOf,
  type Violation,
} from '../operation.js';
import { count, inWords, keyName } from '../operation-text.js';

/** The name of a pseudo-watcher that holds the result of the final scan. */
export const scanName = 'scan';

/** A watcher's local copy, built from its events. */
export class WatcherState {
  /** The last event of each key, including removed keys. */
  readonly last = new Map<string, ReceivedWatchEvent>();
  private selection: Pick<ReceivedWatchEvent['call'], 'prefix' | 'isExact'> = {};

  take(hearing: ReceivedWatchEvent): void {
    const { call, key } = hearing;
    if (call.what === 'begin') this.selection = call;
    if (call.what === 'begin' || call.what === 'reset') this.last.clear();
    else if (isEvent(hearing)) this.last.set(key, hearing);
  }

  watches(key: string): boolean {
    const { prefix = '', isExact } = this.selection;
    return isExact === true ? key === prefix : key.startsWith(prefix);
  }

  /** Returns undefined if the key does not exist. */
  revisionOf(key: string): number | undefined {
    const event = this.last.get(key);
    return event?.call.what === 'put' ? revisionOf(event) : undefined;
  }

  /** The watched keys that differ from `whole`, a copy of the entire bucket. */
  differingFrom(whole: WatcherState): readonly string[] {
    const keys = new Set([...this.last.keys(), ...whole.last.keys()]);
    return [...keys].filter((key) => this.watches(key) && this.revisionOf(key) !== whole.revisionOf(key));
  }
}

const isEvent = ({ call: { what } }: ReceivedWatchEvent): boolean =>
  what === 'put' || what === 'del' || what === 'expire';
const isPut = ({ call }: Operation): boolean => call.op === 'put' || (call.op === 'hear' && call.what === 'put');
const mayHaveHappened = ({ outcome }: Operation): boolean =>
  outcome.kind === 'unknown' || (outcome.kind === 'ok' && outcome.found !== false);

/** The inputs that determine when keys expire in a bucket with a TTL. */
export type Expiry = {
  readonly bucketTtlMs: number;
  readonly clockJumps: readonly { readonly fromMs: number; readonly toMs: number }[];
};

/** Nodes measure a TTL by the wall clock and by timestamps in the log, while the run uses a monotonic clock. */
const clockToleranceMs = 250;

const ttlOf = ({ call }: Operation): number | undefined => (call.op === 'put' ? call.ttlMs : undefined);

/** An index of the known changes. */
class Known {
  private readonly writes = new Map<string, Operation[]>();
  private readonly byValue = new Map<string, Operation>();
  /** The changes of each shard, in revision order. */
  readonly changes = new Map<number, Operation[]>();
  /** The writes in order of acknowledgement. */
  readonly acknowledged: readonly Operation[];

  constructor(
    writes: readonly Operation[],
    heard: readonly ReceivedWatchEvent[],
    private readonly expiry: Expiry | undefined,
  ) {
    for (const write of writes) {
      const same = this.writes.get(write.key) ?? [];
      this.writes.set(write.key, same);
      same.push(write);
      if (write.call.op === 'put') this.byValue.set(write.call.value, write);
    }
    const done = writes.filter((write) => isAcknowledged(write) && mayHaveHappened(write));
    this.acknowledged = done.toSorted((a, b) => a.endMs - b.endMs);
    const seen = new Set<string>();
    for (const change of [...done, ...heard.filter(isEvent)]) {
      const name = `${change.shard} ${revisionOf(change)}`;
      if (seen.has(name)) continue;
      seen.add(name);
      const ofShard = this.changes.get(change.shard) ?? [];
      this.changes.set(change.shard, ofShard);
      ofShard.push(change);
    }
    for (const ofShard of this.changes.values()) ofShard.sort((a, b) => revisionOf(a) - revisionOf(b));
  }

  writesOf(key: string): readonly Operation[] {
    return this.writes.get(key) ?? [];
  }

  /** Whether the key may be gone at `atMs` because of this write. */
  private mayRemove(write: Operation, atMs: number): boolean {
    const { expiry } = this;
    if (write.call.op !== 'put') return write.call.op === 'delete';
    if (expiry === undefined) return ttlOf(write) !== undefined;
    if (atMs + clockToleranceMs >= write.startMs + (ttlOf(write) ?? expiry.bucketTtlMs)) return true;
    return expiry.clockJumps.some(({ fromMs, toMs }) => fromMs <= atMs && write.startMs <= toMs + clockToleranceMs);
  }

  /** Whether a scan found a value whose TTL had run out. After a clock jump, a shard's time may lag for the rest of the run. */
  isOverdue({ call, startMs }: ReceivedWatchEvent): boolean {
    const { expiry } = this;
    const put = this.byValue.get(call.value ?? '');
    if (expiry === undefined || expiry.clockJumps.length > 0 || put?.outcome.kind !== 'ok') return false;
    return startMs > put.endMs + (ttlOf(put) ?? expiry.bucketTtlMs) + clockToleranceMs;
  }

  /** Returns undefined if a write explains the event. Otherwise it describes what is wrong with the event. */
  originOf({ key, call, outcome, endMs }: ReceivedWatchEvent): string | undefined {
    const revision = 'revision' in outcome ? outcome.revision : 0;
    const before = this.writesOf(key).filter(({ startMs }) => startMs <= endMs);
    const isOf = (write: Operation): boolean =>
      mayHaveHappened(write) && (write.outcome.kind === 'unknown' || revisionOf(write) === revision);
    if (call.what === 'put') {
      const write = before.find((each) => each.call.op === 'put' && each.call.value === call.value);
      if (write === undefined) return 'which nobody wrote there';
      if (write.outcome.kind === 'failed') return 'whose write certainly did not happen';
      return isOf(write) ? undefined : `which was written at revision ${revisionOf(write)}`;
    }
    if (call.what === 'del') {
      const isMade = before.some((write) => write.call.op === 'delete' && isOf(write));
      return isMade ? undefined : 'which nobody did';
    }
    const isDue = (write: Operation): boolean => isPut(write) && mayHaveHappened(write) && this.mayRemove(write, endMs);
    if (this.expiry === undefined) return before.some(isDue) ? undefined : 'where nothing had a time to live';
    // The value that expired is that of the last acknowledged write before the event, or of a write with an unknown outcome.
    // Until its removal takes a revision, an expired value is reported under the revision of its put.
    const earlier = before.filter(
      (write) => isAcknowledged(write) && mayHaveHappened(write) && revisionOf(write) <= revision,
    );
    const last = earlier.toSorted((a, b) => revisionOf(a) - revisionOf(b)).slice(-1);
    const unknown = before.filter((write) => write.outcome.kind === 'unknown');
    return [...last, ...unknown].some(isDue) ? undefined : 'where no time to live had run out';
  }

  /** Whether the put may have been deleted or have expired by `atMs`, so that a snapshot need not include it. */
  mayBeGone(put: Operation, atMs: number): boolean {
    const own = put.call.op === 'hear' ? this.byValue.get(put.call.value ?? '') : put;
    if (own !== undefined && this.mayRemove(own, atMs)) return true;
    return this.writesOf(put.key).some((write) => {
      const isLater = write.outcome.kind === 'unknown' || revisionOf(write) > revisionOf(put);
      return write !== own && this.mayRemove(write, atMs) && mayHaveHappened(write) && isLater && write.startMs <= atMs;
    });
  }
}

class WatcherJudge {
  readonly copy = new WatcherState();
  private readonly violations: Violation[] = [];
  /** The newest revision received from each shard. */
  private newest = new Map<number, number>();
  /** How many of each shard's known changes, and how many of the acknowledged writes, have been checked. */
  private looked = new Map<number, number>();
  private lookedAcknowledged = 0;

  constructor(
    private readonly known: Known,
    private readonly name: string,
  ) {}

  judge(heard: readonly ReceivedWatchEvent[], scanned: WatcherState): readonly Violation[] {
    for (const hearing of heard) {
      if (isEvent(hearing)) this.judgeEvent(hearing);
      this.copy.take(hearing);
      const { what } = hearing.call;
      if (what === 'begin' || what === 'reset') this.beginAnew();
      else if (what === 'caughtUp') this.judgeWhole(hearing);
      else if (what === 'last') this.judgeLast(hearing, scanned);
    }
    return this.violations;
  }

  private beginAnew(): void {
    this.newest = new Map();
    this.looked = new Map();
    this.lookedAcknowledged = 0;
  }

  private report(key: string, what: string, operations: readonly (Operation | undefined)[], culprit: Operation): void {
    const shown = inOrder([...operations, culprit].filter((operation) => operation !== undefined));
    this.violations.push({ workload: 'watch', key, what, operations: shown, culprit });
  }

  private judgeEvent(event: ReceivedWatchEvent): void {
    const { key, shard } = event;
    const revision = revisionOf(event);
    // A scan is not one snapshot: each page is read at its own time.
    if (this.name !== scanName) this.newest.set(shard, Math.max(revision, this.newest.get(shard) ?? 0));
    const told = `${this.name} ${inWords(event)} of ${keyName(key)}`;
    if (!this.copy.watches(key)) this.report(key, `${told}, which it does not watch.`, [], event);
    const before = this.copy.last.get(key);
    if (before !== undefined && revisionOf(before) > revision) {
      this.report(key, `${told} after it had heard of revision ${revisionOf(before)}.`, [before], event);
    }
    if (this.name === scanName && this.known.isOverdue(event)) {
      this.report(key, `${told} after its time to live.`, this.known.writesOf(key), event);
    }
    const wrong = this.known.originOf(event);
    if (wrong !== undefined) this.report(key, `${told}, ${wrong}.`, this.known.writesOf(key), event);
  }

  private judgeWhole(mark: ReceivedWatchEvent): void {
    for (const [shard, newest] of this.newest) {
      const changes = this.known.changes.get(shard) ?? [];
      let at = this.looked.get(shard) ?? 0;
      for (; at < changes.length && revisionOf(changes[at] as Operation) <= newest; at++) {
        this.lookFor(changes[at] as Operation, mark);
      }
      this.looked.set(shard, at);
    }
    if (mark.call.isFresh !== true) return;
    const { acknowledged } = this.known;
    for (; this.lookedAcknowledged < acknowledged.length; this.lookedAcknowledged++) {
      const write = acknowledged[this.lookedAcknowledged] as Operation;
      if (write.endMs >= mark.startMs) break;
      this.lookFor(write, mark);
    }
  }

  private lookFor(change: Operation, mark: ReceivedWatchEvent): void {
    const { key } = change;
    if (!this.copy.watches(key)) return;
    const held = this.copy.last.get(key);
    if (held !== undefined && revisionOf(held) >= revisionOf(change)) return;
    const isOld = held !== undefined && isPut(held);
    if (!isOld && (!isPut(change) || this.known.mayBeGone(change, mark.endMs))) return;
    const has = isOld ? `still has revision ${revisionOf(held)}` : 'has nothing there';
    const what = `${this.name} was told that it has caught up, and ${has} of ${keyName(key)}: it misses ${inWords(change)}.`;
    this.report(key, what, [held, change], mark);
  }

  private judgeLast(mark: ReceivedWatchEvent, scanned: WatcherState): void {
    const [key, ...others] = this.copy.differingFrom(scanned);
    if (key === undefined) return;
    const text = (revision: number | undefined): string =>
      revision === undefined ? 'nothing' : `revision ${revision}`;
    const more = others.length === 0 ? '' : ` (and ${count(others.length, 'key')} more)`;
    const held = `${this.name} holds ${text(this.copy.revisionOf(key))} of ${keyName(key)}`;
    const what = `Long after the last write ${held}, a scan finds ${text(scanned.revisionOf(key))}${more}.`;
    const told = [this.copy.last.get(key), scanned.last.get(key)];
    this.report(key, what, [...this.known.writesOf(key).slice(-10), ...told], mark);
  }
}

/**
 * Checks all writes to the watched bucket against all events of its watchers. Each watcher's events must be in the
 * order received.
 */
export function judgeWatches(
  writes: readonly Operation[],
  heard: readonly ReceivedWatchEvent[],
  expiry?: Expiry,
): Violation[] {
  const known = new Known(writes, heard, expiry);
  const scanned = new WatcherState();
  for (const hearing of heard) if (hearing.client === scanName) scanned.take(hearing);
  const names = new Set(heard.map(({ client }) => client));
  return [...names].flatMap((name) => {
    const own = heard.filter(({ client }) => client === name);
    return new WatcherJudge(known, name).judge(own, scanned);
  });
}
