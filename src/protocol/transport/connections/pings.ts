/** The unanswered pings of a connection, and the detection of a silent server. */

import { pauseUnlessAborted, systemClock } from '../../../base/index.js';
import type { Connection } from './connection.js';

const pingIntervalMs = 1000;
/** The server counts as gone after this many consecutive pings without any data from it. */
const maxSilentPings = 2;
/** What an uplink of 2 Mbit/s carries between two pings, less a fifth for overhead. */
const minBytesPerPing = 200_000;

export class PingTracker {
  private readonly pendingPings: { readonly bytesBefore: number; readonly settle: (isAnswered: boolean) => void }[] =
    [];
  private bytesSinceLastPing = 0;

  get bytesBeforeOldest(): number {
    return this.pendingPings[0]?.bytesBefore ?? 0;
  }

  onPublish(bytes: number): void {
    this.bytesSinceLastPing += bytes;
  }

  /** Resolves with whether the ping was answered. */
  add(): Promise<boolean> {
    const bytesBefore = this.bytesSinceLastPing;
    this.bytesSinceLastPing = 0;
    return new Promise((settle) => this.pendingPings.push({ bytesBefore, settle }));
  }

  settleOldest(isAnswered: boolean): void {
    this.pendingPings.shift()?.settle(isAnswered);
  }

  failAll(): void {
    for (const { settle } of this.pendingPings.splice(0)) settle(false);
  }
}

/**
 * A server that sends anything counts as alive, however late its pongs are. It answers the pings that `TrafficMeter`
 * puts into a backlog one by one, so only a single large message needs extra time.
 */
export async function closeWhenSilent(connection: Connection): Promise<void> {
  let silentPings = 0;
  const abortController = new AbortController();
  void connection.closed.then(() => abortController.abort());
  while (!connection.isClosed) {
    const { reads } = connection;
    void connection.flush();
    await pauseUnlessAborted(systemClock, pingIntervalMs, abortController.signal);
    silentPings = connection.reads === reads ? silentPings + 1 : 0;
    // Without a meter, any number of messages may precede the ping.
    const bytes = Math.min(connection.bytesBeforePing, connection.info?.max_payload ?? 0);
    if (silentPings >= maxSilentPings + Math.floor(bytes / minBytesPerPing)) connection.destroy();
  }
}
