/** Steps of traces that this node did, for whoever gathers them. */
import type { TraceParent } from '../../protocol/wire/index.js';

/** One request that was answered. */
export type Span = {
  readonly parent: TraceParent;
  /** The operation. */
  readonly name: string;
  readonly bucket: string;
  /** Since 1970. */
  readonly beganAtMs: number;
  readonly tookMs: number;
  readonly error: string | undefined;
};

export type Tracer = { note(span: Span): void };
