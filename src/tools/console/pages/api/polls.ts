/** Subscribes to the console's cluster polls, which arrive every two seconds while the page is visible. */
import { useEffect, useState } from 'preact/hooks';
import type { ChartSample, ClusterSummary, PollResult } from '../../messages/cluster.js';

const retentionMs = 10 * 60_000;
/** Even a poll in which every request times out takes less time. */
const maxSilenceMs = 15_000;

export type PollState = {
  readonly samples: readonly ChartSample[];
  /** The last known state, or undefined before the first successful poll. */
  readonly cluster: ClusterSummary | undefined;
  /** The reason why the current state is unavailable. */
  readonly failure: string | undefined;
};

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

const withPollResult = ({ samples, cluster }: PollState, { sample, ...result }: PollResult): PollState => ({
  samples: [...samples.filter(({ atMs }) => atMs > sample.atMs - retentionMs && atMs < sample.atMs), sample],
  cluster: result.cluster ?? cluster,
  failure: result.failure,
});

export function usePolls(): PollState {
  const [polls, setPolls] = useState<PollState>({ samples: [], cluster: undefined, failure: undefined });
  useEffect(
    () =>
      whileVisible(() => {
        const eventSource = new EventSource('looks');
        eventSource.addEventListener('samples', ({ data }) =>
          setPolls((previous) => ({ ...previous, samples: JSON.parse(data) })),
        );
        const fail = (): void =>
          setPolls((previous) => ({
            ...previous,
            failure: 'kvctl ui is not responding. Check that it is still running.',
          }));
        // A console that hangs, or a tunnel that has broken, leaves the connection open.
        let watchdog = setTimeout(fail, maxSilenceMs);
        eventSource.addEventListener('look', ({ data }) => {
          clearTimeout(watchdog);
          watchdog = setTimeout(fail, maxSilenceMs);
          setPolls((previous) => withPollResult(previous, JSON.parse(data)));
        });
        eventSource.addEventListener('error', fail);
        return () => {
          clearTimeout(watchdog);
          eventSource.close();
        };
      }),
    [],
  );
  return polls;
}
