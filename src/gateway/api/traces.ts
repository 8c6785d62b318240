/** The interface for distributed tracing: the spans that this node reports. */
import type { TraceParent } from '../../protocol/wire/index.js';

/** One answered request. */
export type Span = {
  readonly parent: TraceParent;
  /** The name of the operation. */
  readonly name: string;
  readonly bucket: string;
  /** Milliseconds since 1970. */
  readonly beganAtMs: number;
  readonly tookMs: number;
  readonly error: string | undefined;
};

export type Tracer = { record(span: Span): void };
