/**
 * Frees what a cancelled request holds on this node: the slot of a long poll or a count, or the snapshot of a scan.
 *
 * Invariant: a cancellation reaches only requests whose subjects name the same bucket and keys as its own.
 */
import type { BusMessage } from '../../protocol/transport/index.js';
import { cancelHeader, cancelIdHeader, maxCancelIdLength } from '../../protocol/wire/index.js';
import { badRequest } from './requests/fields.js';

/** A cancellation is remembered, because its request may still be queued or on its way. */
const maxRememberedCancellations = 1024;
/** More than the number of snapshots that a node admits. */
const maxRetainedResources = 256;

type CancellableResource = { cancel(): void };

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
  private readonly resources = new Map<string, CancellableResource[]>();
  private readonly cancelledKeys = new Set<string>();
  private readonly retained: { readonly key: string; readonly resource: CancellableResource }[] = [];

  /** Ignores a message that is not a cancellation. */
  receive({ subject, headers }: BusMessage, subjectRoot: string): void {
    const id = headers?.[cancelHeader];
    if (id === undefined || id.length > maxCancelIdLength) return;
    const key = keyOf(id, subject, subjectRoot);
    const { cancelledKeys } = this;
    if (cancelledKeys.add(key).size > maxRememberedCancellations)
      cancelledKeys.delete(cancelledKeys.values().next().value as string);
    const resources = this.resources.get(key) ?? [];
    this.resources.delete(key);
    for (const resource of resources) resource.cancel();
  }

  has(key: string | undefined): boolean {
    return key !== undefined && this.cancelledKeys.has(key);
  }

  /** Cancels the holder at once if the cancellation has already arrived. */
  add(key: string, resource: CancellableResource): void {
    const resourcesForKey = this.resources.get(key);
    if (this.cancelledKeys.has(key)) resource.cancel();
    else if (resourcesForKey === undefined) this.resources.set(key, [resource]);
    else resourcesForKey.push(resource);
  }

  remove(key: string, resource: CancellableResource): void {
    const resources = this.resources.get(key) ?? [];
    const index = resources.indexOf(resource);
    if (index >= 0) resources.splice(index, 1);
    if (resources.length === 0) this.resources.delete(key);
  }

  /** Like `add`, for something that outlives its response, and whose end this node does not learn of. */
  retain(key: string, resource: CancellableResource): void {
    this.add(key, resource);
    const oldest = this.retained.push({ key, resource }) > maxRetainedResources ? this.retained.shift() : undefined;
    if (oldest !== undefined) this.remove(oldest.key, oldest.resource);
  }
}
