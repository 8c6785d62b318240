/**
 * Asks the receiver of a snapshot whether its installation advances. The replica sends no Raft messages until it is done,
 * however long that takes. `snapshot-transfer.ts` describes the messages.
 */
import { type Clock, emptyBytes, type Timer } from '../../../base/index.js';
import { type Bus, type BusMessage, NodeCalls } from '../../../protocol/transport/index.js';
import { responseOf, stepHeaders } from './snapshot-transfer.js';

const pollIntervalMs = 2000;

export class InstallPoll {
  private readonly calls: NodeCalls;
  private timer: Timer;
  private reportedProgressCounter: number | undefined;

  constructor(
    private readonly deps: { readonly bus: Bus; readonly clock: Clock },
    private readonly subject: string,
    private readonly onProgress: () => void,
  ) {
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
    if (response === undefined || 'error' in response || response.work === this.reportedProgressCounter) return;
    this.reportedProgressCounter = response.work;
    this.onProgress();
  }
}
