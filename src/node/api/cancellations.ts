/**
 * Frees what a cancelled request holds on this node: the slot of a long poll or a count, or the snapshot of a scan.
 *
 * Invariant: a cancellation reaches only requests whose subjects name the same bucket and keys as its own.
 */
import type { BusMessage } from '../../protocol/transport/index.js';
import { cancelHeader, cancelIdHeader, maxCancelIdLength } from '../../protocol/wire/index.js';
import { badRequest } from './fields.js';

/** A cancellation is remembered, because its request may still be queued or on its way. */
const maxRemembered = 1024;
/** More than the number of snapshots that a node admits. */
const maxRetained = 256;

type Holder = { cancel(): void };

const keyOf = (id: string, subject: string, subjectRoot: string): string =>
  `${subject.slice(subjectRoot.length)} ${id}`;

/** The key by which a request can be cancelled, if it has one. Throws BAD_REQUEST. */
export function cancelKeyOf({ subject, headers }: BusMessage, subjectRoot: string): string | undefined {
  const id = headers?.[cancelIdHeader];
  if (id === undefined) return undefined;
  if (id.length <= maxCancelIdLength) return keyOf(id, subject, subjectRoot);
  throw badRequest(`header ${cancelIdHeader} must have at most ${maxCancelIdLength} characters`);
}

export class Cancellations {
  /** The attempts of one request share a key. */
  private readonly holders = new Map<string, Holder[]>();
  private readonly cancelled = new Set<string>();
  private readonly retained: { readonly key: string; readonly holder: Holder }[] = [];

  /** Ignores a message that is not a cancellation. */
  receive({ subject, headers }: BusMessage, subjectRoot: string): void {
    const id = headers?.[cancelHeader];
    if (id === undefined || id.length > maxCancelIdLength) return;
    const key = keyOf(id, subject, subjectRoot);
    const { cancelled } = this;
    if (cancelled.add(key).size > maxRemembered) cancelled.delete(cancelled.values().next().value as string);
    const holders = this.holders.get(key) ?? [];
    this.holders.delete(key);
    for (const holder of holders) holder.cancel();
  }

  has(key: string | undefined): boolean {
    return key !== undefined && this.cancelled.has(key);
  }

  /** Cancels the holder at once if the cancellation has already arrived. */
  add(key: string, holder: Holder): void {
    const others = this.holders.get(key);
    if (this.cancelled.has(key)) holder.cancel();
    else if (others === undefined) this.holders.set(key, [holder]);
    else others.push(holder);
  }

  remove(key: string, holder: Holder): void {
    const holders = this.holders.get(key) ?? [];
    const at = holders.indexOf(holder);
    if (at >= 0) holders.splice(at, 1);
    if (holders.length === 0) this.holders.delete(key);
  }

  /** Like `add`, for something that outlives its response, and whose end this node does not learn of. */
  retain(key: string, holder: Holder): void {
    this.add(key, holder);
    const oldest = this.retained.push({ key, holder }) > maxRetained ? this.retained.shift() : undefined;
    if (oldest !== undefined) this.remove(oldest.key, oldest.holder);
  }
}
