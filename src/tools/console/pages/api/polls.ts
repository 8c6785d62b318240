/** Subscribes to the console's cluster polls, which arrive every two seconds while the page is visible. */
import { createContext } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import type { ChartSample, ClusterSummary, PollResult } from '../../messages/cluster.js';
import { causeOfLostStream, consoleGoneMessage } from './http-client.js';
import type { Reading } from './staleness.js';

const retentionMs = 10 * 60_000;
/** Even a poll in which every request times out takes less time. */
const maxSilenceMs = 15_000;

export type PollState = Reading & {
  readonly samples: readonly ChartSample[];
  /** The last known state, or undefined before the first successful poll. */
  readonly cluster: ClusterSummary | undefined;
};

const initialPolls: PollState = { samples: [], cluster: undefined };

/** Gives every card the latest poll, which is the first to notice an outage and knows its cause. */
export const PollContext = createContext(initialPolls);

/**
 * Keeps a subscription open only while the page is visible, because all tabs share the browser's few connections per
 * host.
 */
export function whileVisible(subscribe: () => () => void): () => void {
  let unsubscribe: (() => void) | undefined;
  const onVisibilityChange = (): void => {
    if (document.hidden) {
      unsubscribe?.();
      unsubscribe = undefined;
    } else unsubscribe ??= subscribe();
  };
  document.addEventListener('visibilitychange', onVisibilityChange);
  onVisibilityChange();
  return () => {
    document.removeEventListener('visibilitychange', onVisibilityChange);
    unsubscribe?.();
  };
}

const withPollResult = ({ samples, cluster, readAtMs }: PollState, { sample, ...result }: PollResult): PollState => ({
  samples: [...samples.filter(({ atMs }) => atMs > sample.atMs - retentionMs && atMs < sample.atMs), sample],
  cluster: result.cluster ?? cluster,
  readAtMs: result.cluster === undefined ? readAtMs : Date.now(),
  failure: result.failure,
});

export function usePolls(): PollState {
  const [polls, setPolls] = useState(initialPolls);
  useEffect(
    () =>
      whileVisible(() => {
        const eventSource = new EventSource('looks');
        eventSource.addEventListener('samples', ({ data }) =>
          setPolls((previous) => ({ ...previous, samples: JSON.parse(data) })),
        );
        const fail = (failure: string): void => setPolls((previous) => ({ ...previous, failure }));
        // A console that hangs, or a tunnel that has broken, leaves the connection open.
        let watchdog = setTimeout(fail, maxSilenceMs, consoleGoneMessage);
        eventSource.addEventListener('look', ({ data }) => {
          clearTimeout(watchdog);
          watchdog = setTimeout(fail, maxSilenceMs, consoleGoneMessage);
          setPolls((previous) => withPollResult(previous, JSON.parse(data)));
        });
        eventSource.addEventListener('error', () => {
          clearTimeout(watchdog);
          void causeOfLostStream().then(fail);
        });
        return () => {
          clearTimeout(watchdog);
          eventSource.close();
        };
      }),
    [],
  );
  return polls;
}
