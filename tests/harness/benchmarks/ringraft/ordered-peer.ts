/** Runs Ringraft in the place of JetStream: one ordered bucket, which JetStream's client reaches without a domain. */
import { bucket } from '../jetstream/bucket.js';
import { describeJetStreamClient, jetStreamUnsupportedReason } from '../jetstream/client.js';
import type { PeerStartOptions, PeerTarget } from '../peer.js';
import type { BenchmarkWorkload } from '../workload.js';
import { RingraftPeer, type RingraftSetup } from './peer.js';

export class OrderedPeer extends RingraftPeer {
  override readonly client: string;

  constructor(
    name: 'ordered' | 'no-leaf-ordered' | 'before-ordered',
    setup: RingraftSetup,
    private readonly usesNatsJs: boolean,
  ) {
    super(name, setup);
    this.client = describeJetStreamClient(usesNatsJs);
  }

  protected override get buckets(): object {
    return { buckets: [{ name: bucket, id: 1, ordered: true }] };
  }

  override unsupportedReason(workload: BenchmarkWorkload): string | undefined {
    const reason = jetStreamUnsupportedReason(workload);
    return reason === undefined ? undefined : `is measured through the client of JetStream, which ${reason}`;
  }

  override async start(request: PeerStartOptions): Promise<PeerTarget> {
    return { ...(await super.start(request)), usesNatsJs: this.usesNatsJs };
  }
}
