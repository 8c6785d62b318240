/** What the `jetstream` workload needs of a JetStream client. */
import type { ChangesConnection } from '../../../../src/client/connection/index.js';
import type { RecordedOutcome } from '../../../../src/tools/checker/index.js';

/** `value` is undefined for a deletion. */
export type KvEvent = { readonly key: string; readonly revision: number; readonly value: string | undefined };

export type KvWatch = {
  /** Ends after `stop`, and throws or ends if the client gives up. */
  readonly events: AsyncIterable<KvEvent>;
  /** How often the client has replaced the watch's consumer. */
  recreatedCount(): number;
  stop(): void;
};

export type JetStreamKvBucket = {
  /** Deletes the key if `value` is undefined. Never rejects for an operating error. */
  write(key: string, value: string | undefined): Promise<RecordedOutcome>;
  /** Without `fromRevision`, the watch begins with the newest value of each key. */
  watch(filter: string, fromRevision: number | undefined): Promise<KvWatch>;
};

export type JetStreamConnection = {
  /** Every request of the returned bucket has this timeout. */
  open(bucket: string, timeoutMs: number): Promise<JetStreamKvBucket>;
  close(): Promise<void>;
};

/** An empty ordered bucket that keeps `orderedHistory` versions, and that no other workload writes to. */
export type JetStreamBucket = {
  readonly name: string;
  /** Connects to that host's broker only. The run closes the connection. */
  readonly connect: (host: string) => Promise<JetStreamConnection>;
  /** If given, each host also watches the bucket through Ringraft's own client. */
  readonly connectForChanges?: (host: string) => Promise<ChangesConnection>;
};
