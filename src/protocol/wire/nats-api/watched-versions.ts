/**
 * Requests that see the versions of an ordered bucket as they are stored (docs/client-authors.md, "Versions of an
 * ordered bucket").
 */
import { Mark } from '../buckets/versions.js';

/** Other buckets ignore the header. A response shows with its `sequence` that the header was honoured. */
export const versionsHeader = 'Ringraft-Versions';

/** The headers of single-key requests that treat a marker as a version, and those of their responses. */
export const markerHeaders = {
  markers: 'Ringraft-Markers',
  dropBelow: 'Ringraft-Drop-Below',
  ownTtlMs: 'Ringraft-Marker-Ttl',
  op: 'Ringraft-Op',
  marker: 'Ringraft-Marker',
  writtenAtMs: 'Ringraft-Written-At',
} as const;

/** A response to `exists` has this header if the bucket is ordered. */
export const orderedHeader = 'Ringraft-Ordered';

/** What the watch begins with: the newest version of each key, all retained versions, or those without their values. */
export const watchedVersionModes = ['newest', 'all', 'outline'] as const;
export type WatchedVersionMode = (typeof watchedVersionModes)[number];

/** The names of the marks in events. A plain marker has none. */
export const markerNames = {
  [Mark.Plain]: undefined,
  [Mark.Purge]: 'purge',
  [Mark.Transient]: 'transient',
  [Mark.Hidden]: 'hidden',
} as const;
export type MarkerName = (typeof markerNames)[Mark];

export const markOfName = (name: unknown): Mark =>
  Object.values(Mark).find((mark) => markerNames[mark] === name) ?? Mark.Plain;

/** A watcher of an ordered bucket may have missed changes from the first to the second revision, both included. */
export type RevisionGap = { readonly fromRevision: number; readonly toRevision: number };

export type WatchedSequence = {
  /** The watcher has been sent everything up to this revision. */
  readonly upTo: number;
  /** These five are those of the `BucketHead`. */
  readonly revision: number;
  readonly versions: number;
  readonly keys: number;
  readonly bytes: number;
  readonly droppedUpTo: number;
  /** Rises whenever versions are removed without a marker. */
  readonly purgeNumber: number;
  /**
   * The request's plain revision, if a restore or a forced recovery has taken that back. The reader may hold values that
   * the bucket no longer has.
   */
  readonly restoredUpTo?: number;
  /** The bucket's settings. */
  readonly history: number;
  readonly ttlMs: number;
  /** The leader's wall clock. */
  readonly nowMs: number;
};
