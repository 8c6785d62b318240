/** Runs Ringraft in the place of JetStream: one ordered bucket, which JetStream's client reaches without a domain. */
import { bucket } from '../jetstream/bucket.js';
import { jetStreamClientWords, lackOfJetStream } from '../jetstream/client.js';
import type { StartRequest, Target } from '../peer.js';
import type { Workload } from '../workload.js';
import { hasOrderedBuckets } from './other-build.js';
import { RingraftPeer, type RingraftSetup } from './peer.js';

export class OrderedPeer extends RingraftPeer {
  override readonly client: string;

  constructor(
    name: 'ordered' | 'no-leaf-ordered' | 'before-ordered',
    setup: RingraftSetup,
    private readonly usesNatsJs: boolean,
  ) {
    super(name, setup);
    this.client = jetStreamClientWords(usesNatsJs);
  }

  protected override get buckets(): object {
    return { buckets: [{ name: bucket, id: 1, ordered: true }] };
  }

  override missing(): string | undefined {
    return hasOrderedBuckets(this.setup.other) ? super.missing() : 'that build has no ordered buckets';
  }

  override lacks(workload: Workload): string | undefined {
    const lack = lackOfJetStream(workload);
    return lack === undefined ? undefined : `is measured through the client of JetStream, which ${lack}`;
  }

  override async start(request: StartRequest): Promise<Target> {
    return { ...(await super.start(request)), usesNatsJs: this.usesNatsJs };
  }
}
