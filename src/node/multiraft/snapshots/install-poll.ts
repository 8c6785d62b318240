/**
 * Asks the receiver of a snapshot whether its installation advances. The replica sends no Raft messages until it is done,
 * however long that takes. `snapshot-transfer.ts` describes the messages.
 */
import { type Clock, emptyBytes, type Timer } from '../../../base/index.js';
import { type Bus, type BusMessage, NodeCalls } from '../../../protocol/transport/index.js';
import { responseOf, stepHeaders } from './snapshot-transfer.js';

const pollIntervalMs = 2000;
/** A node of release 0.3 or older cannot report its work. It counts as advancing for the time that this rate needs. */
const legacyInstallBytesPerMs = 64;

export class InstallPoll {
  private readonly calls: NodeCalls;
  private timer: Timer;
  private readonly assumeProgressUntilMs: number;
  private reportedProgressCounter: number | undefined;

  constructor(
    private readonly deps: { readonly bus: Bus; readonly clock: Clock },
    private readonly subject: string,
    snapshotBytes: number,
    private readonly onProgress: () => void,
  ) {
    this.assumeProgressUntilMs = deps.clock.nowMs() + snapshotBytes / legacyInstallBytesPerMs;
    this.calls = new NodeCalls(deps, 'snapshot');
    this.timer = deps.clock.after(pollIntervalMs, () => this.poll());
  }

  close(): void {
    this.timer.cancel();
    this.calls.close();
  }

  private poll(): void {
    const headers = stepHeaders({ kind: 'poll', sequence: 0, body: emptyBytes });
    this.calls.callRaw(this.subject, emptyBytes, (message) => this.receive(message), headers);
    this.timer = this.deps.clock.after(pollIntervalMs, () => this.poll());
  }

  private receive(message: BusMessage): void {
    const response = responseOf(message);
    if (response === undefined) return;
    const reportedProgressCounter = 'error' in response ? undefined : response.work;
    if (
      reportedProgressCounter === undefined
        ? this.deps.clock.nowMs() < this.assumeProgressUntilMs
        : reportedProgressCounter !== this.reportedProgressCounter
    )
      this.onProgress();
    this.reportedProgressCounter = reportedProgressCounter;
  }
}
